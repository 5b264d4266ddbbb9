//! Tests of the whole client against model bookies and a model metadata store.

mod absence;
mod cluster;
mod creation;
mod discovery;
mod identity;
mod reading;
mod recovering;
mod restores;
mod simulation;
mod writing;
