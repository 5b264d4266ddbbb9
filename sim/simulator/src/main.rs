//! The command line of the simulator.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    hulse_simulator::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> std::process::ExitCode {
    eprintln!("the simulator needs Linux");
    std::process::ExitCode::FAILURE
}
