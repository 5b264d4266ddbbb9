mod audit;
mod check;
mod fixture;
mod operations;
mod repair;
mod scale;
