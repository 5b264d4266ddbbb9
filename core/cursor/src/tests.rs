mod format;
mod model;
mod seek;
mod size;
