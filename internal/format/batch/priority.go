package batch

// Priority determines how much of a full disk's reserve the append of a batch may use. Each priority leaves a part of the
// reserve to the higher ones. It accompanies a batch to the replicas, but is not stored. The values are part of the peer
// protocol.
type Priority uint8

// The priorities, from lowest to highest.
const (
	// Ordinary appends are rejected on a full disk.
	Ordinary Priority = iota
	// Incidental appends store data that consumers need to make progress, such as dead letters, but free none themselves.
	Incidental
	// Compacting appends copy live data, so that the segments that hold it can be deleted.
	Compacting
	// Freeing appends delete or acknowledge data.
	Freeing
	// Essential appends are control records, without which a range cannot be read or trimmed.
	Essential
)
