mod audit;
mod fixture;
mod operations;
mod repair;
