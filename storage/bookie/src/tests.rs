mod amplification;
mod paths;
