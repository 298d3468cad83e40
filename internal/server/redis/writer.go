package redis

// writer is the argument of newStreams.
type writer struct{ commitBatch *commitBatch }
