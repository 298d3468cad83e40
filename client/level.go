package client

import (
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// knows says whether the broker knows requests of a level. It would pass over what a later one
// added, and say that it did what it was asked for.
func (cn *conn) knows(level uint32) error {
	if level <= max(cn.level, 1) {
		return nil
	}
	return status.New(status.NotSupported, "the broker at %s is of a version that does not know this: upgrade it", cn.addrs[0])
}

// levelOf is what a broker has to know for a change. One of the first release would put an empty value
// where it is told to touch one, and let go of an expiry that is to be kept.
func levelOf(m *quirev1.WriteKeyRequest) uint32 {
	if m.MessageId != nil {
		return producers.Level
	}
	if m.KeepTtl || m.Change == quirev1.WriteKeyRequest_CHANGE_TOUCH {
		return 2
	}
	return 1
}

// levelOfRecords is what a broker has to know to take records: one of the first release does not
// recognize a message by its identity.
func levelOfRecords(recs []record.Record) uint32 {
	for i := range recs {
		if _, ok := producers.MessageIn(recs[i].Headers); ok {
			return 2
		}
	}
	return 0
}
