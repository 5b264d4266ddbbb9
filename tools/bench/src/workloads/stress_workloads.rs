//! The `storm` workloads: stress scenarios.

use super::super::BenchError;
use super::super::stress::{self, Scenario};
use super::{Bench, Context};

impl Bench {
    /// Runs one stress scenario, or all of them, against one broker.
    pub(super) fn stress(&self, name: &str, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let broker = self.broker("storm")?;
        let scenarios = Scenario::from_name(name);
        let scenarios = stress::run(&broker, &scenarios, self.duration, ctx.report);
        ctx.runtime.block_on(scenarios)
    }
}
