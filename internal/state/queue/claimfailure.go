package queue

import "time"

// claimFailureMemory is how long a transient failure is reported if no further claim shows whether it persists.
const claimFailureMemory = time.Minute

// claimFailure is the error of the last claim that has ended, and its time.
type claimFailure struct {
	err error
	at  time.Duration
}

// NoteClaimResult records how a claim has ended. err is its Step.Err.
func (d *Dispatcher) NoteClaimResult(now time.Duration, err error) {
	d.lastFailure = claimFailure{err, now}
}

// ClaimFailure returns the error of the last claim, unless that is transient and old. A permanent one stays, because workers
// stop when they receive it.
func (d *Dispatcher) ClaimFailure(now time.Duration) error {
	if f := d.lastFailure; isPermanent(f.err) || now-f.at < claimFailureMemory {
		return f.err
	}
	return nil
}
