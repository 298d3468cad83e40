package statestore

// BatchWriter is the part of Keys that transactions need.
type BatchWriter interface{}
