package redisstreams_test

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

func TestMain(m *testing.M) {
	redisstreams.OpenBroker = openBroker
	m.Run()
}

func openBroker(t *testing.T) redisstreams.Broker {
	t.Helper()
	b, err := node.Open(node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	if _, err := b.Tenants.CreateTopic(t.Context(), catalog.RedisStreamTopic, catalog.Log, map[string]string{"key-index": "true"}); err != nil {
		t.Fatal(err)
	}
	return b.Streams
}
