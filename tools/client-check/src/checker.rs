//! Runs scenarios and fuzz cases against one program.

use crate::fuzz;
use crate::program::{Process, Program};
use crate::report::{Evidence, Outcome};
use crate::scenario::{Scenario, Step};
use crate::session::Session;
use std::ffi::OsString;
use std::io;
use std::time::{Duration, Instant};
use thiserror::Error;

/// Maximum sessions spent on shrinking one failure.
const SHRINK_ATTEMPTS_MAX: usize = 60;

/// A reason why the client cannot be tested at all.
#[derive(Debug, Error)]
pub enum CheckError {
    /// No loopback port is available.
    #[error("cannot listen on 127.0.0.1: {0}")]
    Listen(io::Error),
    /// The command cannot be executed.
    #[error("cannot start the program: {0}")]
    Start(io::Error),
    /// The program has not used the service URL.
    #[error("the program did not connect to the service URL on its standard input: {reason}")]
    NoConnection {
        /// What happened instead.
        reason: String,
        /// Its last lines.
        output: Vec<String>,
    },
}

/// Tests the client in an echo program. Dropping it kills the program.
pub struct Checker(Runner<Process>);

impl Checker {
    /// `timeout` is the program's time for each reaction.
    #[must_use]
    pub fn new(program: OsString, arguments: Vec<OsString>, timeout: Duration) -> Checker {
        Checker(Runner::new(Process::new(program, arguments), timeout))
    }

    /// Runs one scenario.
    ///
    /// # Errors
    /// The program does not start or connect.
    pub async fn run(&mut self, scenario: &Scenario) -> Result<Outcome, CheckError> {
        self.0.run(scenario).await
    }

    /// Runs a random combination of the scenarios, and shrinks it if it fails.
    ///
    /// # Errors
    /// The program does not start or connect.
    pub async fn fuzz(&mut self, seed: u64, scenarios: &[Scenario]) -> Result<Outcome, CheckError> {
        self.0.fuzz(seed, scenarios).await
    }
}

pub(crate) struct Runner<P> {
    program: P,
    timeout: Duration,
    /// Whether the program has served the previous session and was left running.
    is_reused: bool,
}

impl<P: Program> Runner<P> {
    pub fn new(program: P, timeout: Duration) -> Runner<P> {
        Runner {
            program,
            timeout,
            is_reused: false,
        }
    }

    pub async fn run(&mut self, scenario: &Scenario) -> Result<Outcome, CheckError> {
        let started = Instant::now();
        let evidence = self.play(&[scenario.step]).await?;
        Ok(Outcome::new(
            scenario.name.to_owned(),
            started.elapsed(),
            evidence,
        ))
    }

    pub async fn fuzz(&mut self, seed: u64, scenarios: &[Scenario]) -> Result<Outcome, CheckError> {
        let started = Instant::now();
        let evidence = match self.play(&fuzz::generate(seed, scenarios)).await? {
            Some(evidence) => Some(self.shrink(evidence).await?),
            None => None,
        };
        Ok(Outcome::new(
            format!("seed-{seed}"),
            started.elapsed(),
            evidence,
        ))
    }

    /// Tries simpler steps for as long as they fail in the same way.
    async fn shrink(&mut self, mut best: Evidence) -> Result<Evidence, CheckError> {
        let mut tried = Vec::new();
        while tried.len() < SHRINK_ATTEMPTS_MAX
            && let Some(steps) = fuzz::simpler(&best.steps)
                .into_iter()
                .find(|it| !tried.contains(it))
        {
            let evidence = self.play(&steps).await?;
            if let Some(evidence) = evidence.filter(|it| it.failure.kind == best.failure.kind) {
                best = evidence;
            }
            tried.push(steps);
        }
        Ok(best)
    }

    async fn play(&mut self, steps: &[Step]) -> Result<Option<Evidence>, CheckError> {
        loop {
            let session = Session::bind(&mut self.program, self.timeout).await;
            let mut session = session.map_err(CheckError::Listen)?;
            session.start_program().map_err(CheckError::Start)?;
            let Err(failure) = session.play(steps).await else {
                self.is_reused = true;
                return Ok(None);
            };
            let (transcript, output) = session.abort();
            let was_reused = std::mem::take(&mut self.is_reused);
            match (transcript.is_empty(), was_reused) {
                // A program may exit after each session.
                (true, true) => {}
                (true, false) => {
                    let reason = failure.text;
                    return Err(CheckError::NoConnection { reason, output });
                }
                (false, _) => {
                    let steps = steps.to_vec();
                    return Ok(Some(Evidence {
                        steps,
                        failure,
                        transcript,
                        output,
                    }));
                }
            }
        }
    }
}
