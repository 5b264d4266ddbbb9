//! Replaces functions of the C library. The linker prefers a program's own definitions, so the
//! standard library and every crate call these.
//!
//! Safety: each function has the contract of the one that it replaces, and passes its arguments on
//! or uses its pointers as that does.

#![expect(unsafe_code, reason = "these are C functions")]

use libc::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

/// Defines C functions. Where a body gives `None`, the C library's function is called instead.
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            #[allow(unused_unsafe)]
            #[allow(clippy::redundant_closure_call, reason = "the body may use `?`")]
            let simulated: Option<$result> = unsafe { (|| $body)() };
            simulated.unwrap_or_else(|| unsafe { real!($name($($type),*) -> $result)($($argument),*) })
        }
    )*};
}

/// The C library's function.
macro_rules! real {
    ($name:ident($($type:ty),*) -> $result:ty) => {{
        static FOUND: std::sync::atomic::AtomicPtr<libc::c_void> =
            std::sync::atomic::AtomicPtr::new(std::ptr::null_mut());
        let address = $crate::libc_calls::find(&FOUND, concat!(stringify!($name), "\0"));
        std::mem::transmute::<*mut libc::c_void, unsafe extern "C" fn($($type),*) -> $result>(address)
    }};
}

mod sockets;
mod threads;

/// Not a `OnceLock`, which may call `syscall`. `name` ends with a zero byte.
pub(crate) fn find(cache: &AtomicPtr<c_void>, name: &str) -> *mut c_void {
    let mut address = cache.load(Ordering::Relaxed);
    if address.is_null() {
        // SAFETY: `name` is a C string.
        address = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) };
        cache.store(address, Ordering::Relaxed);
    }
    address
}

/// A C function's result: -1 with `errno` for an error.
fn c_result<T: From<i8>>(result: Result<T, c_int>) -> Option<T> {
    Some(result.unwrap_or_else(|error| {
        // SAFETY: it points to this thread's `errno`.
        unsafe { *libc::__errno_location() = error };
        T::from(-1)
    }))
}

pub(crate) fn real_futex_wait(word: &AtomicU32, expected: u32) {
    real_futex(word, libc::FUTEX_WAIT, expected);
}

pub(crate) fn real_futex_wake(word: &AtomicU32) {
    real_futex(word, libc::FUTEX_WAKE, 1);
}

fn real_futex(word: &AtomicU32, operation: c_int, value: u32) {
    let operation = operation | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: the word outlives the call, and there is no timeout.
    unsafe {
        let syscall = real!(syscall(c_long, *mut u32, c_int, u32, usize) -> c_long);
        syscall(libc::SYS_futex, word.as_ptr(), operation, value, 0);
    }
}

/// The real process gets `SIGXCPU` once it has computed for this long.
pub(crate) fn limit_cpu_time(seconds: libc::rlim_t) {
    let limit = libc::rlimit {
        rlim_cur: seconds,
        rlim_max: seconds + 1,
    };
    // SAFETY: the call only reads `limit`.
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &raw const limit) };
}

/// Only one thread runs at a time, so one heap is enough, and its memory is soon used again.
pub(crate) fn tune_allocator() {
    // SAFETY: it has no pointers.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TOP_PAD, 16 << 20);
    }
}
