//! Tests of the whole client against model bookies and a model metadata store.

mod cluster;
mod creation;
mod reading;
mod recovering;
mod simulation;
mod writing;
