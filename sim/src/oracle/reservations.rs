//! Empty, and kept because earlier releases have this module. The jobs model checks reserved capacity.
