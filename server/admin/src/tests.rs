mod cluster;
mod recovery;
mod route;
