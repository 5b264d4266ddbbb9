//! The command line of the simulator.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    if !cfg!(debug_assertions) || !has_overflow_checks() {
        eprintln!(
            "error: this build lacks debug assertions or overflow checks; use `cargo xtask sim`"
        );
        return std::process::ExitCode::from(2);
    }
    hulse_simulator::main()
}

/// Tries an overflow, because `cfg!(overflow_checks)` is not stable.
#[cfg(target_os = "linux")]
fn has_overflow_checks() -> bool {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let sum = std::panic::catch_unwind(|| std::hint::black_box(u8::MAX) + 1);
    std::panic::set_hook(hook);
    sum.is_err()
}

#[cfg(not(target_os = "linux"))]
fn main() -> std::process::ExitCode {
    eprintln!("the simulator needs Linux");
    std::process::ExitCode::FAILURE
}
