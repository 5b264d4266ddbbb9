//! Plays a list of steps against the program, from its first connection to `stop`.

use crate::broker::Broker;
use crate::failure::{Failure, FailureKind};
use crate::network::{Event, Network};
use crate::program::{Program, Status};
use crate::scenario::{Shape, Step, WINDOW};
use hulse_transcript::{Endpoint, Line};
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior};

/// How often a silent program is examined.
const TICK: Duration = Duration::from_millis(20);

/// How long the broker waits for permits before it starts to probe. No verdict depends on it.
const PROBE_AFTER: Duration = Duration::from_millis(100);

/// The messages that a consumer without permits must echo, one by one, before it has leaked them.
/// A whole window brings any client past its threshold for sending FLOW.
const PROBES: u32 = WINDOW;

/// The wait after the last probe, for a client that sends FLOW from a timer.
const AFTER_PROBES: Duration = Duration::from_millis(500);

pub struct Session<'a, P> {
    broker: Broker,
    network: Network,
    program: &'a mut P,
    timeout: Duration,
    started: Instant,
    ticks: Interval,
    is_stopping: bool,
}

impl<'a, P: Program> Session<'a, P> {
    pub async fn bind(program: &'a mut P, timeout: Duration) -> std::io::Result<Session<'a, P>> {
        let (network, urls) = Network::bind().await?;
        let mut ticks = tokio::time::interval(TICK);
        // The time in which this process does not run does not count either.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Session {
            broker: Broker::new(urls),
            network,
            program,
            timeout,
            started: Instant::now(),
            ticks,
            is_stopping: false,
        })
    }

    /// Gives the program the service URL.
    pub fn start_program(&mut self) -> std::io::Result<()> {
        self.program.begin(&self.broker.url(0))
    }

    /// Kills the program, and returns the transcript and the program's last lines.
    pub fn abort(self) -> (Vec<Line>, Vec<String>) {
        (self.broker.transcript().to_vec(), self.program.kill())
    }

    pub async fn play(&mut self, steps: &[Step]) -> Result<(), Failure> {
        let mut is_idle = false;
        for step in steps {
            match *step {
                Step::Set(setting) => {
                    self.broker.set(setting);
                    continue;
                }
                Step::Deliver { shape, size, count } => self.deliver(shape, size, count).await?,
                Step::Disrupt(disruption) => {
                    if !is_idle {
                        self.round_trip().await?;
                    }
                    self.broker.disrupt(disruption);
                    self.wait_for(Broker::missing_send).await?;
                }
            }
            self.round_trip().await?;
            self.broker.disarm();
            is_idle = true;
        }
        if !matches!(steps.last(), Some(Step::Deliver { .. } | Step::Disrupt(_))) {
            self.round_trip().await?;
        }
        self.stop().await
    }

    async fn deliver(&mut self, shape: Shape, size: u32, count: u32) -> Result<(), Failure> {
        self.wait_for_permit().await?;
        let incarnation = self.broker.incarnation();
        for _ in 0..count {
            self.broker.deliver(shape, size);
            self.wait_for_permit().await?;
            // Subscribing again is a valid way to restore the permits, and repeating it shows no more.
            if shape.is_corrupt() && self.broker.incarnation() != incarnation {
                break;
            }
        }
        Ok(())
    }

    /// Delivers a plain message. Its echo proves that the client has handled all earlier frames.
    async fn round_trip(&mut self) -> Result<(), Failure> {
        self.wait_for_permit().await?;
        self.broker.deliver(Shape::Plain, 1);
        self.wait_for(Broker::missing_echo).await?;
        self.wait_for_permit().await?;
        self.wait_for(Broker::missing_response).await
    }

    /// Waits until the consumer can take a new entry.
    ///
    /// Silence cannot tell a leak from a slow client. So the broker delivers beyond the permits,
    /// and the client's own echoes measure how far it has got.
    async fn wait_for_permit(&mut self) -> Result<(), Failure> {
        let is_settled =
            |broker: &Broker| broker.has_permits() || broker.missing_consumer().is_some();
        let (mut probes, mut evident_at, mut incarnation) = (0, 0, 0);
        loop {
            self.wait_for(|it| it.missing_consumer().map(str::to_owned))
                .await?;
            self.wait_for(|it| it.missing_echo().filter(|_| !is_settled(it)))
                .await?;
            if incarnation != self.broker.incarnation() {
                (probes, incarnation) = (0, self.broker.incarnation());
            }
            if probes == 0 {
                self.run_until(PROBE_AFTER, is_settled).await?;
                evident_at = self.broker.transcript().len();
            } else if probes == PROBES {
                self.run_until(AFTER_PROBES, is_settled).await?;
            }
            match self.broker.permits() {
                _ if self.broker.missing_consumer().is_some() => {}
                Some((granted, used)) if granted <= used && probes == PROBES => {
                    let text = format!(
                        "the consumer has handled all messages but has no permits ({granted} \
                         granted, {used} used)"
                    );
                    let evident_at = Some(evident_at);
                    return Err(Failure {
                        evident_at,
                        ..FailureKind::LeakedPermits.because(text)
                    });
                }
                Some((granted, used)) if granted <= used => {
                    probes += 1;
                    self.broker.deliver(Shape::Plain, 1);
                }
                _ => return Ok(()),
            }
        }
    }

    async fn stop(&mut self) -> Result<(), Failure> {
        self.wait_for_permit().await?;
        self.broker.deliver_stop();
        self.wait_for(Broker::missing_echo).await?;
        self.is_stopping = true;
        self.wait_for(|it| it.permits().map(|_| "the consumer to close".to_owned()))
            .await?;
        self.broker.check_unread()?;
        let mut waited = Duration::ZERO;
        while self.program.status() != Status::Done {
            waited += self.advance().await?;
            if waited >= self.timeout {
                return Err(self.timed_out("the line \"done\""));
            }
        }
        Ok(())
    }

    /// Runs until `missing` returns `None`.
    async fn wait_for(
        &mut self,
        missing: impl Fn(&Broker) -> Option<String>,
    ) -> Result<(), Failure> {
        self.run_until(self.timeout, |broker| missing(broker).is_none())
            .await?;
        missing(&self.broker).map_or(Ok(()), |missing| Err(self.timed_out(&missing)))
    }

    fn timed_out(&self, missing: &str) -> Failure {
        FailureKind::Stalled.because(format!("waited {:?} for {missing}", self.timeout))
    }

    /// Runs until the condition holds or the program has had this much time.
    async fn run_until(
        &mut self,
        limit: Duration,
        is_met: impl Fn(&Broker) -> bool,
    ) -> Result<(), Failure> {
        let mut waited = Duration::ZERO;
        while !is_met(&self.broker) && waited < limit {
            waited += self.advance().await?;
        }
        Ok(())
    }

    /// Handles one event or tick, and returns the time to charge to the program.
    async fn advance(&mut self) -> Result<Duration, Failure> {
        self.flush();
        let event = tokio::select! {
            biased;
            event = self.network.next() => event,
            _ = self.ticks.tick() => {
                let exited = |text| Err(FailureKind::Exited.because(text));
                return match self.program.status() {
                    Status::Failed(status) => exited(format!("the program ended with {status}")),
                    Status::Done if !self.is_stopping => exited("the program finished early".to_owned()),
                    Status::Running | Status::Done => Ok(self.program.time_within(TICK)),
                };
            }
        };
        self.broker
            .set_time(self.started.elapsed().as_millis() as u64);
        match event {
            Event::Opened(connection, broker) => self.broker.opened(connection, broker)?,
            Event::Received(connection, chunk) => self.broker.receive(connection, chunk)?,
            Event::Closed(connection) => self.broker.close(connection, Endpoint::Client),
        }
        self.flush();
        Ok(Duration::ZERO)
    }

    fn flush(&mut self) {
        for (connection, output) in self.broker.take_outputs() {
            self.network.write(connection, output);
        }
    }
}
