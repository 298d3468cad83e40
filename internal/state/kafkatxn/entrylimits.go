package kafkatxn

import (
	"fmt"
	"time"
	"unicode/utf8"
)

// The limits of a transactional ID and of one transaction.
const (
	MaxIDBytes    = 1024
	MaxTimeout    = 24 * time.Hour
	MaxPartitions = 16_384
	MaxGroups     = 64
)

// Rejection is an error with a code of the Kafka protocol.
type Rejection struct {
	Code   int16
	Reason string
}

func (r Rejection) Error() string { return r.Reason }

const (
	codeLoadInProgress         = 14
	codeInvalidRequest         = 42
	codePolicyViolation        = 44
	codeInvalidTxnState        = 48
	codeInvalidProducerMapping = 49
	codeInvalidTimeout         = 50
	codeConcurrentTransactions = 51
	codeProducerFenced         = 90
)

// The rejections of a producer's requests. Clients retry the first two on the same connection.
var (
	ErrOtherConnection = Rejection{codeLoadInProgress, "the transactional ID was last used on another connection: retry to take it over"}
	ErrMarkersPending  = Rejection{codeConcurrentTransactions, "the transaction is decided, but some of its markers are not written yet"}
	ErrUnknownProducer = Rejection{codeInvalidProducerMapping, "the transactional ID has expired, or has another producer ID"}
	ErrFenced          = Rejection{codeProducerFenced, "a newer producer has the transactional ID, or the broker has aborted the transaction"}
	ErrRestored        = Rejection{codeProducerFenced, "the cluster was restored and may have lost the producer's writes: create a new producer"}
	ErrNotOpen         = Rejection{codeInvalidTxnState, "the producer has no open transaction"}
	ErrTooLarge        = Rejection{
		codePolicyViolation, fmt.Sprintf("a transaction must have at most %d partitions and %d groups", MaxPartitions, MaxGroups),
	}
)

// CheckID returns a Rejection unless id is a valid transactional ID.
func CheckID(id string) error {
	if id == "" || len(id) > MaxIDBytes || !utf8.ValidString(id) {
		return Rejection{codeInvalidRequest, fmt.Sprintf("transactional.id must have 1 to %d bytes of UTF-8, got %d bytes: %.40q", MaxIDBytes, len(id), id)}
	}
	return nil
}

// Check returns a Rejection if no entry would accept the request.
func (q Init) Check() error {
	switch {
	case (q.Producer == NoInstance.Producer) != (q.Epoch == NoInstance.Epoch):
		return Rejection{codeInvalidRequest, fmt.Sprintf("a producer must send both its ID and its epoch or neither, got %d and %d", q.Producer, q.Epoch)}
	case q.Timeout <= 0 || q.Timeout > MaxTimeout:
		return Rejection{
			codeInvalidTimeout, fmt.Sprintf("transaction.timeout.ms must be between 1 and %d, got %d", MaxTimeout.Milliseconds(), q.Timeout.Milliseconds()),
		}
	}
	return nil
}

func checkSize(sorted []Participant) error {
	if partitions, groups := SplitParticipants(sorted); len(partitions) > MaxPartitions || len(groups) > MaxGroups {
		return ErrTooLarge
	}
	return nil
}
