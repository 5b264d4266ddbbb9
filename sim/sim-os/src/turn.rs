//! Passes the turn from one real thread to the next.
//!
//! The portable way wakes the next thread and sleeps. On x86-64, the first real thread instead runs
//! all the others, each on its own stack and with its own thread-locals, while their real threads
//! sleep. A switch then needs no system call.

#![expect(unsafe_code, reason = "it switches stacks")]

use crate::libc_calls::{real_futex_wait, real_futex_wake};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

/// A thread's place in the queue.
#[derive(Default)]
#[repr(C)]
pub(crate) struct Turn {
    /// The stack pointer and the base of the thread-locals, while the thread does not run.
    saved: [AtomicUsize; 2],
    /// Set to let the real thread run.
    may_run: AtomicU32,
}

impl Turn {
    /// Called first on a new real thread. Returns at its first turn.
    pub fn wait_for_first(&self) {
        #[cfg(target_arch = "x86_64")]
        if x86_64::is_usable() {
            // SAFETY: the real thread does not touch its stack until `pass_for_good`.
            return unsafe { x86_64::lend(self) };
        }
        self.wait();
    }

    /// Lets `next` run, and returns at this thread's next turn.
    pub fn pass(&self, next: &Turn) {
        #[cfg(target_arch = "x86_64")]
        if x86_64::is_usable() {
            return x86_64::pass(self, next, false);
        }
        next.wake();
        self.wait();
    }

    /// Lets `next` run, while this thread ends beside the simulation.
    pub fn pass_for_good(&self, next: &Turn) {
        #[cfg(target_arch = "x86_64")]
        if x86_64::is_usable() {
            return x86_64::pass(self, next, true);
        }
        next.wake();
    }

    fn wait(&self) {
        while self.may_run.swap(0, Ordering::Acquire) == 0 {
            real_futex_wait(&self.may_run, 0);
        }
    }

    fn wake(&self) {
        self.may_run.store(1, Ordering::Release);
        real_futex_wake(&self.may_run);
    }
}

#[cfg(target_arch = "x86_64")]
mod x86_64 {
    use super::{Ordering, Turn};
    use std::arch::naked_asm;

    /// Whether the kernel lets a program set the base of its thread-locals.
    pub fn is_usable() -> bool {
        // SAFETY: it only reads.
        unsafe { libc::getauxval(libc::AT_HWCAP2) & 2 != 0 }
    }

    pub fn pass(own: &Turn, next: &Turn, ends: bool) {
        while next.saved[0].load(Ordering::Acquire) == 0 {
            // SAFETY: it has no arguments. The new real thread has yet to call `lend`.
            unsafe { real!(sched_yield() -> libc::c_int)() };
        }
        // SAFETY: `next` is suspended in `switch` or `lend`, and only the caller resumes it.
        unsafe { switch(own, next, ends) }
    }

    /// Suspends the caller in the `Turn` in rdi. The stack pointer is stored last.
    macro_rules! save {
        () => {
            "push rbp; push rbx; push r12; push r13; push r14; push r15
             rdfsbase rax; mov [rdi + 8], rax; mov [rdi], rsp"
        };
    }

    /// Returns to the caller that is suspended in the `Turn` in rbx.
    macro_rules! resume {
        () => {
            "mov rax, [rbx + 8]; wrfsbase rax; mov rsp, [rbx]
             pop r15; pop r14; pop r13; pop r12; pop rbx; pop rbp; ret"
        };
    }

    /// If the thread `ends`, its real thread is woken to return from this call.
    #[unsafe(naked)]
    unsafe extern "C" fn switch(own: &Turn, next: &Turn, ends: bool) {
        naked_asm!(
            save!(),
            "mov rbx, rsi; test dl, dl; jz 2f",
            "add rdi, 16; mov dword ptr [rdi], 1",
            "mov eax, {futex}; mov esi, {wake}; mov edx, 1; syscall",
            "2:",
            resume!(),
            futex = const libc::SYS_futex,
            wake = const libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
        )
    }

    /// Suspends the caller for another real thread to resume, and sleeps without using the stack.
    #[unsafe(naked)]
    pub unsafe extern "C" fn lend(own: &Turn) {
        naked_asm!(
            save!(),
            "mov rbx, rdi; add rdi, 16",
            "2: mov eax, {futex}; mov esi, {wait}; xor edx, edx; xor r10d, r10d; syscall",
            "cmp dword ptr [rdi], 0; jz 2b",
            resume!(),
            futex = const libc::SYS_futex,
            wait = const libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG,
        )
    }
}
