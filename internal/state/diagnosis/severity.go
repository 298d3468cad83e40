package diagnosis

import "slices"

// Severity ranks a diagnosis. The values are stable.
type Severity string

// The severities, from the lowest to the highest.
const (
	// OK means that nothing is wrong.
	OK Severity = "ok"
	// Info explains a wait that needs no action.
	Info Severity = "info"
	// Warning means that the reader needs attention, but has lost nothing that it needs.
	Warning Severity = "warning"
	// Critical means that records are lost, or that the broker cannot serve the reader.
	Critical Severity = "critical"
)

func (s Severity) rank() int { return slices.Index([]Severity{OK, Info, Warning, Critical}, s) }

// IsProblem reports whether an operator should act.
func (s Severity) IsProblem() bool { return s.rank() >= Warning.rank() }

// severityOf returns the usual severity of a cause.
func severityOf(cause string) Severity {
	switch cause {
	case NothingWrong, AtEnd, Empty:
		return OK
	case FilteredOut, Delayed, Held, TooManyMembers:
		return Info
	case Blocked, DiskFull, Refused, StorageQuota, StuckTransactions, BucketUnavailable:
		return Critical
	}
	return Warning
}
