package client

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// require returns an error if the broker does not support f. An older broker would
// ignore the newer fields and still report success.
func (cn *conn) require(f feature.Feature) error {
	if cn.level.Has(f) {
		return nil
	}
	return status.New(status.NotSupported, "broker at %s is too old to support this request: upgrade it", cn.dialedAddr())
}

// featureOfRecords returns the feature that the records require. A broker of the first release does not
// deduplicate by message ID.
func featureOfRecords(recs []record.Record) feature.Feature {
	for i := range recs {
		if _, ok := producers.MessageIn(recs[i].Headers); ok {
			return feature.MessageIDs
		}
	}
	return feature.Initial
}
