//! Threads, futexes, clocks and random numbers.

use super::c_result;
use crate::clock;
use crate::kernel::kernel;
use crate::scheduler::{self, Channel, Thread, current};
use libc::{c_int, c_long, c_uint, c_void, clockid_t, pthread_attr_t, pthread_t, timespec};

type ThreadMain = extern "C" fn(*mut c_void) -> *mut c_void;

replace! {
    fn pthread_create(
        handle: *mut pthread_t,
        attributes: *const pthread_attr_t,
        main: ThreadMain,
        argument: *mut c_void
    ) -> c_int {
        let process = scheduler::child_process(current()?);
        let thread = kernel().scheduler.add_thread(process);
        let start = Box::into_raw(Box::new((thread, main, argument)));
        let create =
            real!(pthread_create(*mut pthread_t, *const pthread_attr_t, ThreadMain, *mut c_void) -> c_int);
        let error = create(handle, attributes, run_thread, start.cast());
        if error == 0 {
            let scheduler = &mut kernel().scheduler;
            scheduler.handles.insert(*handle as usize, thread.id);
            scheduler.wake(thread.id);
        }
        Some(error)
    }

    fn pthread_join(handle: pthread_t, _result: *mut *mut c_void) -> c_int {
        current()?;
        let kernel = kernel();
        let thread = *kernel.scheduler.handles.get(&(handle as usize))?;
        if !kernel.scheduler.has_ended(thread) {
            scheduler::wait(kernel, Channel::End(thread), None);
        }
        None
    }

    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, _e: usize, _f: usize) -> c_long {
        current()?;
        match number {
            libc::SYS_futex => futex(a, b as c_int, c as u32, d as *const timespec),
            libc::SYS_getrandom => Some(getrandom(a as *mut u8, b, 0) as c_long),
            _ => None,
        }
    }

    fn sched_getaffinity(_thread: c_int, bytes: usize, cpus: *mut u8) -> c_int {
        current()?;
        cpus.write_bytes(0, bytes);
        *cpus = 1;
        Some(0)
    }

    fn sched_yield() -> c_int {
        current()?;
        Some(sleep_until(clock::now()))
    }

    fn nanosleep(duration: *const timespec, _left: *mut timespec) -> c_int {
        current()?;
        Some(sleep_until(clock::now().saturating_add(nanos(&*duration))))
    }

    fn clock_nanosleep(_id: clockid_t, flags: c_int, time: *const timespec, _left: *mut timespec) -> c_int {
        current()?;
        Some(sleep_until(deadline(&*time, flags & libc::TIMER_ABSTIME != 0)))
    }

    fn clock_gettime(id: clockid_t, time: *mut timespec) -> c_int {
        let host = current()?.host;
        let nanos = match id {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => clock::wall(host),
            libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID => 0,
            _ => clock::BOOT_NANOS + clock::now(),
        };
        (*time).tv_sec = (nanos / 1_000_000_000) as _;
        (*time).tv_nsec = (nanos % 1_000_000_000) as _;
        Some(0)
    }

    fn getrandom(bytes: *mut u8, count: usize, _flags: c_uint) -> isize {
        current()?;
        if count > 0 {
            bytes.write_bytes(0, count);
            clock::fill_random(std::slice::from_raw_parts_mut(bytes, count));
        }
        Some(count.cast_signed())
    }
}

extern "C" fn run_thread(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has passed on this box.
    let start = unsafe { Box::from_raw(start.cast::<(&Thread, ThreadMain, *mut c_void)>()) };
    let (thread, main, argument) = *start;
    thread.enter();
    main(argument)
}

unsafe fn futex(
    word: usize,
    operation: c_int,
    value: u32,
    time: *const timespec,
) -> Option<c_long> {
    let (operation, channel) = (operation & libc::FUTEX_CMD_MASK, Channel::Futex(word));
    if matches!(operation, libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET) {
        return Some(kernel().scheduler.notify(channel, value as usize) as c_long);
    }
    assert!(
        matches!(operation, libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET),
        "futex operation {operation} is not simulated"
    );
    // SAFETY: the caller passes a futex word, and a timeout or null. No other thread runs.
    let (found, time) = unsafe { ((word as *const u32).read_volatile(), time.as_ref()) };
    let deadline = time.map(|it| deadline(it, operation == libc::FUTEX_WAIT_BITSET));
    c_result(match found == value {
        false => Err(libc::EAGAIN),
        true if scheduler::wait(kernel(), channel, deadline) => Ok(0),
        true => Err(libc::ETIMEDOUT),
    })
}

fn sleep_until(deadline: u64) -> c_int {
    scheduler::block(kernel(), Some(deadline));
    0
}

fn deadline(time: &timespec, is_absolute: bool) -> u64 {
    match is_absolute {
        true => nanos(time).saturating_sub(clock::BOOT_NANOS),
        false => nanos(time).saturating_add(clock::now()),
    }
}

fn nanos(time: &timespec) -> u64 {
    let seconds = (time.tv_sec as u64).saturating_mul(1_000_000_000);
    seconds.saturating_add(time.tv_nsec as u64)
}
