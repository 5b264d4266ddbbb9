mod cluster;
mod limits;
mod recovery;
mod route;
mod websocket_client;
