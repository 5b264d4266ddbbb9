//! Runs one application: its threads, the faults, the redrives and the wait for its end.

use super::application::{Application, FaultKind};
use super::consumer::{Consumer, Failures};
use super::judge::{Progress, progress};
use super::library::{CALL_TIMEOUT, Call, Client, Libraries, Library};
use super::link::Link;
use super::observer::Observer;
use super::producer::Producer;
use super::record::{ConsumerId, Event, History, Recorder};
use super::server::{Namespace, Server};
use anyhow::{Context, Result, bail};
use fastrand::Rng;
use hulse_test_servers::{wait_until, wait_until_every};
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The silence after which a missing message is given up, if a known fault explains it.
const EXPLAINED_SILENCE: Duration = Duration::from_secs(2);
/// The same if nothing explains it. A busy machine must not look like a stall.
const UNEXPLAINED_SILENCE: Duration = Duration::from_secs(15);
/// Ends an application that stays busy without getting done.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

/// What the threads of an application share.
pub struct Run<'a> {
    pub application: &'a Application,
    pub namespace: Namespace,
    pub recorder: Arc<Recorder>,
    pub observer: Observer,
    libraries: &'a Libraries,
    link: Link,
    next_consumer: AtomicUsize,
    is_over: AtomicBool,
}

/// Fails only if the application cannot be set up. Later failures are in the record.
pub fn run(
    application: &Application,
    name: &str,
    server: &mut Server,
    libraries: &Libraries,
) -> Result<History> {
    let broker = server.endpoints();
    let recorder = Arc::new(Recorder::start());
    let send_delay = Duration::from_millis(application.send_delay_ms);
    let run = Run {
        application,
        namespace: Namespace::create(broker.clone(), name, application)?,
        observer: Observer::connect(&broker.url, libraries.runtime().clone(), recorder.clone())?,
        link: Link::start(broker.binary(), send_delay, recorder.clone())?,
        recorder,
        libraries,
        next_consumer: AtomicUsize::new(0),
        is_over: AtomicBool::new(false),
    };
    run.run_threads(server);
    let Run {
        link,
        observer,
        namespace,
        recorder,
        ..
    } = run;
    // A library can leave a consumer behind, which would keep messages from the observer.
    drop(link);
    recorder.add(
        match observer.list_leftovers(&namespace.topic(), application) {
            Ok(()) => Event::Finished,
            Err(error) => Event::Stopped {
                error: format!("the backlog cannot be read: {error:#}"),
            },
        },
    );
    Ok(History {
        application: application.clone(),
        lines: recorder.lines(),
    })
}

impl Run<'_> {
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub fn new_consumer_id(&self) -> ConsumerId {
        self.next_consumer.fetch_add(1, Ordering::Relaxed)
    }

    pub fn connect(&self, library: Library, has_transactions: bool) -> Result<Client> {
        let mut client = self.libraries.client(library)?;
        let url = &self.link.url();
        self.insist::<()>(
            &mut client,
            &Call::Connect {
                url,
                has_transactions,
            },
        )?;
        Ok(client)
    }

    /// Makes a call that a fault can break, and returns whether it has succeeded.
    pub fn attempt(&self, client: &mut Client, call: &Call<'_>) -> Result<bool> {
        let Err(error) = client.call::<()>(call)? else {
            return Ok(true);
        };
        self.recorder.add(Event::CallFailed { error });
        Ok(false)
    }

    /// Repeats a call until it succeeds.
    pub fn insist<T: DeserializeOwned>(&self, client: &mut Client, call: &Call<'_>) -> Result<T> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        loop {
            match client.call(call)? {
                Ok(value) => return Ok(value),
                Err(error) if Instant::now() > deadline => bail!("a call keeps failing: {error}"),
                Err(error) => self.recorder.add(Event::CallFailed { error }),
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn run_threads(&self, server: &mut Server) {
        let application = self.application;
        let mut rng = Rng::with_seed(application.seed);
        let draw_failures =
            |options| Failures::draw(options, application.message_count(), &mut rng);
        let failures: Vec<_> = application
            .subscriptions
            .iter()
            .map(draw_failures)
            .collect();
        let start = &Barrier::new(application.producers.len() + application.consumers().count());
        std::thread::scope(|scope| {
            for (number, subscription) in application.subscriptions.iter().enumerate() {
                for (slot, options) in subscription.consumers.iter().enumerate() {
                    let (rng, failures) = (rng.fork(), &failures[number]);
                    scope.spawn(move || {
                        let consumer = Consumer::start(self, number, slot, failures, rng);
                        start.wait();
                        let name =
                            format!("a {:?} consumer of {}", options.library, subscription.name);
                        self.note_failure(consumer.and_then(Consumer::work).context(name));
                    });
                }
                if subscription.dead_letters.is_some() {
                    let topic = self.namespace.dead_letter_topic(subscription);
                    scope.spawn(move || {
                        let result = self
                            .observer
                            .watch_dead_letters(&topic, number, || self.is_over());
                        self.note_failure(result.context(topic));
                    });
                }
            }
            let mut producers = Vec::new();
            for (number, options) in application.producers.iter().enumerate() {
                let rng = rng.fork();
                producers.push(scope.spawn(move || {
                    let producer = Producer::start(self, number, rng);
                    start.wait();
                    let name = format!("{:?} producer {number}", options.library);
                    self.note_failure(producer.and_then(Producer::work).context(name));
                }));
            }
            self.note_failure(self.inject_faults(server, &producers));
            for producer in producers {
                self.note_failure(producer.join().ok().context("a producer has panicked"));
            }
            self.note_failure(self.finish(&failures));
            self.recorder.add(Event::Over);
            self.is_over.store(true, Ordering::Relaxed);
        });
    }

    fn note_failure(&self, result: Result<()>) {
        if let Err(error) = result {
            self.recorder.add(Event::Stopped {
                error: format!("{error:#}"),
            });
            self.is_over.store(true, Ordering::Relaxed);
        }
    }

    fn inject_faults(
        &self,
        server: &mut Server,
        producers: &[ScopedJoinHandle<'_, ()>],
    ) -> Result<()> {
        for fault in &self.application.faults {
            let threshold = self.application.message_count() * fault.percent / 100;
            wait_until(2 * CALL_TIMEOUT, || {
                self.recorder.message_count() > threshold
                    || producers.iter().all(ScopedJoinHandle::is_finished)
            })
            .context("the producers make no progress")?;
            self.recorder.add(Event::Fault { kind: fault.kind });
            match fault.kind {
                FaultKind::Cut => self.link.cut(),
                FaultKind::Unload => self.namespace.unload_topic()?,
                FaultKind::Kill => server.kill_and_start()?,
            }
            self.recorder.add(Event::FaultEnded { kind: fault.kind });
        }
        Ok(())
    }

    fn finish(&self, failures: &[Failures]) -> Result<()> {
        self.drain()?;
        for (subscription, options) in self.application.subscriptions.iter().enumerate() {
            if options.dead_letters.is_some_and(|policy| policy.redrives) {
                failures[subscription].end();
                self.recorder.add(Event::Redrive { subscription });
                self.namespace.redrive(options)?;
                self.recorder.add(Event::Redriven { subscription });
            }
        }
        self.drain()
    }

    /// Waits until the model misses nothing, or nothing happens any more. It publishes nothing and
    /// restarts no consumer, because either could end a stall.
    fn drain(&self) -> Result<()> {
        let ack_timeouts = self
            .application
            .consumers()
            .filter_map(|options| options.ack_timeout_ms);
        let ack_timeout = Duration::from_millis(ack_timeouts.max().unwrap_or(0));
        wait_until_every(RETRY_PAUSE, DRAIN_TIMEOUT, || {
            let silence = self.recorder.silence();
            if self.is_over() || silence < RETRY_PAUSE {
                return self.is_over();
            }
            let history = History {
                application: self.application.clone(),
                lines: self.recorder.lines(),
            };
            let needed = match progress(&history) {
                Progress::Complete => Duration::ZERO,
                Progress::MissesExplained => EXPLAINED_SILENCE + ack_timeout,
                Progress::MissesUnexplained => UNEXPLAINED_SILENCE + ack_timeout,
                Progress::Waiting => CALL_TIMEOUT,
            };
            silence >= needed
        })
        .context("the application does not get done")
    }
}
