package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// kafka-go returns any record at or after its position, even a marker's.
func TestMarkerForKafkaGoLiesBelowItsFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		check(t, b.setNatively("t", "compact", "true"))
		check(t, b.setNatively("t", "compact-within", "1s"))
		check(t, b.setNatively("t", "tombstone-age", "1s"))
		for i, key := range []string{"kept", "gone", "gone", "gone"} {
			_, err := b.admin.Log().Append(t.Context(), "t", &record.Record{Key: []byte(key), Deleted: i == 3}, api.WriteOptions{})
			check(t, err)
		}
		virtual.Sleep(time.Minute)
		c := b.dial()
		for _, tc := range []struct {
			version  int16
			maxBytes int32
			offset   int64
			want     string // the offsets of each batch, and of its first record
		}{
			{10, 1 << 20, 0, "0-0:0"},
			{10, 1 << 20, 1, "1-3:0"},
			{10, 1 << 20, 3, "3-3:2"},
			{10, 2 << 20, 0, "0-0:0 3-3:3"},
			{11, 1 << 20, 1, "3-3:3"},
		} {
			req := fetchRequest("t", tc.offset, 0)
			req.Version, req.MaxBytes = tc.version, tc.maxBytes
			var got []string
			for _, sent := range c.fetchBatches(req) {
				var r kmsg.Record
				check(t, r.ReadFrom(sent.Records))
				got = append(got, fmt.Sprintf("%d-%d:%d", sent.FirstOffset, sent.FirstOffset+int64(sent.LastOffsetDelta), sent.FirstOffset+int64(r.OffsetDelta)))
			}
			if strings.Join(got, " ") != tc.want {
				t.Errorf("%+v: got %v", tc, got)
			}
		}
	})
}
