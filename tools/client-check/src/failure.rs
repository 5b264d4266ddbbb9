//! The ways in which a client fails a scenario.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    LeakedPermits,
    ExcessPermits,
    LostMessage,
    WrongMessage,
    WrongAck,
    InvalidFrame,
    Stalled,
    Exited,
    /// The program does not follow the contract.
    Contract,
}

impl FailureKind {
    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            FailureKind::LeakedPermits => "leaked-permits",
            FailureKind::ExcessPermits => "excess-permits",
            FailureKind::LostMessage => "lost-message",
            FailureKind::WrongMessage => "wrong-message",
            FailureKind::WrongAck => "wrong-ack",
            FailureKind::InvalidFrame => "invalid-frame",
            FailureKind::Stalled => "stalled",
            FailureKind::Exited => "exited",
            FailureKind::Contract => "contract",
        }
    }

    pub fn because(self, text: impl Into<String>) -> Failure {
        Failure {
            kind: self,
            text: text.into(),
            evident_at: None,
        }
    }
}

#[derive(Debug)]
pub struct Failure {
    pub kind: FailureKind,
    pub text: String,
    /// The number of transcript lines that show the failure, if the later ones only confirm it.
    pub evident_at: Option<usize>,
}
