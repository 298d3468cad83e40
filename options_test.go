package quire_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// An embedded broker can also accept network clients. With a fixed address such as 127.0.0.1:4600, commands
// like `quire topic list` can inspect it.
func ExampleWithListener() {
	dir, err := os.MkdirTemp("", "quire")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	broker, err := quire.Open(dir, quire.WithListener("127.0.0.1:0"))
	if err != nil {
		log.Fatal(err)
	}
	defer broker.Close()
	ctx := context.Background()
	inside, err := broker.Client(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer inside.Close()
	if _, err := inside.Admin().CreateTopic(ctx, "orders", client.TopicConfig{}); err != nil {
		log.Fatal(err)
	}

	outside, err := client.Dial(ctx, broker.Addr().String())
	if err != nil {
		log.Fatal(err)
	}
	defer outside.Close()
	for topic, err := range outside.Admin().Topics(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(topic.Name)
	}
	// Output: orders
}

func TestBrokerListensOnlyWithListener(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	dir := filepath.Join(t.TempDir(), "data")
	for addr, want := range map[string]status.Code{
		"":                    status.UsageError,
		"127.0.0.1":           status.UsageError,
		taken.Addr().String(): status.Unavailable,
	} {
		if _, err := quire.Open(dir, quire.WithListener(addr)); status.CodeOf(err) != want {
			t.Errorf("listen on %q: %v, want %s", addr, err, want)
		}
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("rejected address left a data directory behind: %v", err)
	}
	b, _ := mustOpen(t, dir)
	if b.Addr() != nil {
		t.Errorf("broker without a listener has address %v", b.Addr())
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b, err = quire.Open(dir, quire.WithListener("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	addr := b.Addr().String()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err := net.Listen("tcp", addr); err != nil {
		t.Errorf("the closed broker still listens: %v", err)
	} else {
		_ = l.Close()
	}
}
