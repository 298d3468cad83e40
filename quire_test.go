package quire_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"
	"time"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func Example() {
	dir, err := os.MkdirTemp("", "quire")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	broker, err := quire.Open(dir)
	if err != nil {
		log.Fatal(err)
	}
	defer broker.Close()
	ctx := context.Background()
	c, err := broker.Client(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	if _, err := c.Admin().CreateTopic(ctx, "orders", client.TopicConfig{}); err != nil {
		log.Fatal(err)
	}
	for _, v := range []string{"placed", "paid", "shipped"} {
		if _, err := c.Produce(ctx, "orders", record.Record{Key: []byte("order-7"), Value: []byte(v)}); err != nil {
			log.Fatal(err)
		}
	}
	got, err := c.Fetch(ctx, "orders", client.FromStart())
	if err != nil {
		log.Fatal(err)
	}
	for _, rec := range got.Records {
		fmt.Printf("%s %s\n", rec.Key, rec.Value)
	}
	// Output:
	// order-7 placed
	// order-7 paid
	// order-7 shipped
}

func mustOpen(t *testing.T, dir string) (*quire.Broker, *client.Client) {
	t.Helper()
	b, err := quire.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	c, err := b.Client(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return b, c
}

// A cursor stays valid when an embedded broker is reopened on the same directory.
func TestEmbeddedBrokerKeepsRecordsAndCursors(t *testing.T) {
	dir, ctx := t.TempDir(), context.Background()
	b, c := mustOpen(t, dir)
	if _, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	write := func(c *client.Client, v string) {
		t.Helper()
		if _, err := c.Produce(ctx, "t", record.Record{Key: []byte("k"), Value: []byte(v)}); err != nil {
			t.Fatal(err)
		}
	}
	write(c, "a")
	write(c, "b")
	first, err := c.Fetch(ctx, "t", client.FromStart(), client.FetchMaxRecords(1))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	_, c = mustOpen(t, dir)
	write(c, "c")
	rest, err := c.Fetch(ctx, "t", client.FromCursor(first.Cursor))
	if err != nil {
		t.Fatal(err)
	}
	if len(rest.Records) != 2 || string(rest.Records[0].Value) != "b" || string(rest.Records[1].Value) != "c" {
		t.Errorf("after the cursor: %+v", rest.Records)
	}
}

func TestOpenLocksDirectory(t *testing.T) {
	dir := t.TempDir()
	b, _ := mustOpen(t, dir)
	_, err := quire.Open(dir)
	var e *status.Error
	if !errors.As(err, &e) || e.Code != status.DataLocked {
		t.Errorf("second Open = %v, want data_locked", err)
	}
	if err := b.Err(); err != nil {
		t.Errorf("the first broker: %v", err)
	}
	select {
	case <-b.Done():
		t.Error("first broker stopped")
	default:
	}
}

// After the broker is closed, both single calls and long-running operations fail instead of waiting for it.
func TestBrokerCloseEndsClients(t *testing.T) {
	b, c := mustOpen(t, t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	sub, err := c.Subscribe(ctx, "t", client.FromEnd())
	if err != nil {
		t.Fatal(err)
	}
	m, err := c.Group("t", "g").Join(ctx)
	if err != nil {
		t.Fatal(err)
	}
	ends := map[string]chan error{}
	for name, f := range map[string]func() error{
		"a subscription": func() (err error) {
			for _, err = range sub.All() {
			}
			return err
		},
		"a member": func() error {
			_, err := m.Poll(ctx)
			return err
		},
		"a queue": func() error {
			return c.Queue("t", "q").Process(ctx, func(context.Context, client.Job) error { return nil })
		},
	} {
		end := make(chan error, 1)
		go func() { end <- f() }()
		ends[name] = end
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	for name, end := range ends {
		if err := <-end; !errors.Is(err, client.ErrClosed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := c.Admin().DescribeTopic(ctx, "t"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("DescribeTopic after Close = %v, want ErrClosed", err)
	}
	p := c.NewProducer("t")
	if err := p.Send(ctx, record.Record{Value: []byte("v")}, nil); err != nil {
		t.Fatal(err)
	}
	if err := p.Close(ctx); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Producer.Close after Close = %v, want ErrClosed", err)
	}
	if _, err := b.Client(ctx); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Client after Close = %v, want ErrClosed", err)
	}
}
