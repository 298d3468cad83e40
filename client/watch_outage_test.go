package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A watch also reads values outside its subscription. An outage during such a read does not end it.
func TestWatchSurvivesOutageDuringRead(t *testing.T) {
	version := keyindex.Version{Epoch: 1, Offset: 9}.String()
	value := func(p *peer, f wire.Frame) {
		p.send(wire.TypeReadKeyResponse, f.ID, &quirev1.ReadKeyResponse{Found: true, Sum: 7, Version: version}, []byte("7"))
	}
	values := func(p *peer, f wire.Frame) {
		p.send(wire.TypeScanKeysResponse, f.ID, &quirev1.ScanKeysResponse{Items: []*quirev1.KeyValue{
			{Key: []byte("k"), Value: []byte("7"), Sum: 7, Version: version},
		}})
	}
	all, one := WatchConfig{Retained: true}, WatchConfig{Retained: true, Key: []byte("k")}
	sum := func(w WatchConfig) func(*testing.T, *Client) error {
		return func(t *testing.T, c *Client) error {
			for s, err := range c.Counter("orders").Watch(t.Context(), w) {
				want(t, s.Sum, 7)
				return err
			}
			return nil
		}
	}
	item := func(w WatchConfig) func(*testing.T, *Client) error {
		return func(t *testing.T, c *Client) error {
			for change, err := range c.Cache("orders").Watch(t.Context(), w) {
				if err != nil || change.Kind != ResyncBegin {
					want(t, string(change.Item.Value), "7")
					return err
				}
			}
			return nil
		}
	}
	for name, c := range map[string]struct {
		watch  func(*testing.T, *Client) error
		typ    wire.Type
		answer func(*peer, wire.Frame)
		pushed bool
	}{
		"a sum that has changed": {sum(WatchConfig{}), wire.TypeReadKeyRequest, value, true},
		"a sum":                  {sum(one), wire.TypeReadKeyRequest, value, false},
		"all sums":               {sum(all), wire.TypeScanKeysRequest, values, false},
		"a value":                {item(one), wire.TypeReadKeyRequest, value, false},
		"all values":             {item(all), wire.TypeScanKeysRequest, values, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStation(t)
				client := s.n.client()
				told := background(func() error { return c.watch(t, client) })
				p := s.n.accept()
				id, _ := p.fetch()
				p.atEnd(id, 0)
				id, _ = p.subscribe()
				if c.pushed {
					p.deliver(id, 0, "1")
				}
				p.next(c.typ)
				s.away.Store(true)
				p.hangUp()
				select {
				case err := <-told:
					t.Fatalf("watch stopped during the outage: %v", err)
				case <-time.After(time.Hour):
				}
				s.away.Store(false)
				p = s.n.accept()
				f, err := p.r.Next()
				for err == nil && f.Type != c.typ {
					f, err = p.r.Next() // the subscription is resumed too
				}
				if err != nil {
					t.Fatal(err)
				}
				c.answer(p, f)
				if err := <-told; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
