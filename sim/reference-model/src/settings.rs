//! How the servers are set up, as far as that changes what they promise.

use std::time::Duration;

/// The settings that hold for a whole run. The default is one standalone broker without policies.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The sites, and how messages travel between them.
    pub topology: Topology,
    /// Whether the topics deduplicate.
    pub deduplicates: bool,
    /// Whether acknowledged messages are kept for ever.
    pub retains_all: bool,
    /// How far the clocks of two hosts can differ.
    pub clock_skew: Duration,
}

/// The sites of a run. The regions are numbered from 0, and the edge broker follows them.
#[derive(Clone, Copy, Debug)]
pub struct Topology {
    /// The number of sites that replicate to each other.
    pub regions: usize,
    /// Whether an edge broker is linked to the first region.
    pub has_edge: bool,
}

impl Default for Topology {
    fn default() -> Topology {
        Topology {
            regions: 1,
            has_edge: false,
        }
    }
}

impl Topology {
    /// The edge broker's site.
    pub fn edge(self) -> Option<usize> {
        self.has_edge.then_some(self.regions)
    }

    /// The number of sites.
    pub fn sites(self) -> usize {
        self.regions + usize::from(self.has_edge)
    }

    /// Whether a topic's messages travel from one site to another. The edge broker forwards the
    /// first topic to the first region, and pulls the second.
    pub fn flows(self, topic: usize, from: usize, to: usize) -> bool {
        match self.edge() {
            _ if from == to => true,
            Some(edge) if from == edge => topic == 0,
            Some(edge) if to == edge => topic == 1 && from == 0,
            _ => true,
        }
    }

    /// Whether a topic can get messages from another site.
    pub fn has_inflow(self, site: usize, topic: usize) -> bool {
        (0..self.sites()).any(|from| from != site && self.flows(topic, from, site))
    }

    /// The sites that a message passes, in order.
    pub(crate) fn route(self, from: usize, to: usize) -> impl Iterator<Item = usize> + Clone {
        let has_edge_end = self.edge() == Some(from) || self.edge() == Some(to);
        let passes_first = has_edge_end && from != to && from != 0 && to != 0;
        let sites = [
            Some(from),
            passes_first.then_some(0),
            (from != to).then_some(to),
        ];
        sites.into_iter().flatten()
    }
}
