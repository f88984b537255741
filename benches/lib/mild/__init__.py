"""The parts of benches/mild-days: a cluster (`site`), its clients (`load`), the faults (`cells`), and one `run` through them."""
