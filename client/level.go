package client

import (
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// requireLevel returns an error if the broker does not support the given feature level. An older broker would
// ignore the newer fields and still report success.
func (cn *conn) requireLevel(level uint32) error {
	if level <= max(cn.level, 1) {
		return nil
	}
	return status.New(status.NotSupported, "broker at %s is too old to support this request: upgrade it", cn.addrs[0])
}

// levelOf returns the feature level that a broker must support to apply a key write correctly. For example, a
// broker of the first release would treat a touch as a put of an empty value, and would ignore KeepTTL.
func levelOf(m *quirev1.WriteKeyRequest) uint32 {
	if m.MessageId != nil {
		return producers.Level
	}
	if m.KeepTtl || m.Change == quirev1.WriteKeyRequest_CHANGE_TOUCH {
		return 2
	}
	return 1
}

// levelOfRecords returns the feature level that the records require. A broker of the first release does not
// deduplicate by message ID.
func levelOfRecords(recs []record.Record) uint32 {
	for i := range recs {
		if _, ok := producers.MessageIn(recs[i].Headers); ok {
			return 2
		}
	}
	return 0
}
