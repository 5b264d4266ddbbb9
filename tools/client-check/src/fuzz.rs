//! Random lists of steps, and the simpler lists to try when one fails.

use crate::scenario::{BATCH_MAX, Disruption, Scenario, Setting, Shape, Step};

const STEPS_MAX: u32 = 8;

/// Combines the steps of these scenarios in a random order, with random batch sizes.
pub fn generate(seed: u64, scenarios: &[Scenario]) -> Vec<Step> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut steps = Vec::new();
    for _ in 0..random.u32(2..=STEPS_MAX) {
        let index = random.u32(0..scenarios.len().max(1) as u32) as usize;
        steps.extend(scenarios.get(index).map(|scenario| match scenario.step {
            Step::Deliver {
                shape,
                size: 2..,
                count,
            } => {
                let size = random.u32(2..=BATCH_MAX);
                // Permit errors need all their repeats. Plain batches cost a round trip per message.
                let count = if shape == Shape::Plain {
                    random.u32(1..=3)
                } else {
                    count
                };
                Step::Deliver { shape, size, count }
            }
            step => step,
        }));
    }
    // A proxy cannot appear under a running client, and brokers behind one name no direct address.
    if steps.contains(&Step::Set(Setting::Proxy)) {
        steps.retain(|step| *step != Step::Disrupt(Disruption::MoveWithUrl));
        steps.sort_by_key(|step| *step != Step::Set(Setting::Proxy));
    }
    steps
}

/// Lists with a shorter transcript, the shortest first.
pub fn simpler(steps: &[Step]) -> Vec<Vec<Step>> {
    let mut lists = Vec::new();
    let replaced = |index: usize, new: Option<Step>| {
        let steps = steps.iter().enumerate();
        steps
            .filter_map(|(at, step)| if at == index { new } else { Some(*step) })
            .collect()
    };
    if steps.len() > 1 {
        lists.extend(steps.iter().rev().map(|step| vec![*step]));
        lists.extend((0..steps.len()).rev().map(|index| replaced(index, None)));
    }
    for (index, step) in steps.iter().enumerate() {
        if let Step::Deliver {
            shape,
            size,
            count: count @ 2..,
        } = *step
        {
            // One large batch can show what many small ones do.
            let largest = if size > 1 && shape.is_corrupt() {
                BATCH_MAX
            } else {
                size
            };
            for (size, count) in [(largest, 1), (size, count / 2)] {
                lists.push(replaced(index, Some(Step::Deliver { shape, size, count })));
            }
        }
    }
    lists
}
