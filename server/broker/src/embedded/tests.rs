mod inbox;
mod store;
