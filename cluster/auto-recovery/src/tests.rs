mod audit;
mod check;
mod fixture;
mod operations;
mod placement;
mod repair;
mod scale;
