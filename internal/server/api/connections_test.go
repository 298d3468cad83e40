package api

import (
	"fmt"
	"testing"
)

// BenchmarkRecordUse measures what the list of clients adds to a request, for the last of a connection's topics.
func BenchmarkRecordUse(b *testing.B) {
	for _, topics := range []int{1, maxConnectionTopics} {
		b.Run(fmt.Sprint(topics, " topics"), func(b *testing.B) {
			c, topic := New(Config{}).Connect(ConnectionInfo{}), ""
			for i := range topics {
				topic = fmt.Sprintf("orders.%02d", i)
				c.recordUse(MayWrite, topic)
			}
			for b.Loop() {
				c.recordUse(MayWrite, topic)
			}
		})
	}
}
