mod cluster;
mod standalone;
