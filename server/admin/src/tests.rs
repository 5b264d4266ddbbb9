mod cluster;
mod limits;
mod recovery;
mod route;
