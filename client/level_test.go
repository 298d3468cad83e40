package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A broker of the first release would treat a touch as a put of an empty value, and would ignore KeepTTL. The
// client must not send it such requests.
func TestUnsupportedFeatureIsRejectedLocally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		message := record.Record{Value: []byte("v"), Headers: []record.Header{record.MessageID("m")}}
		for name, ask := range map[string]func() error{
			"a touch": func() error {
				_, err := c.Cache("c").Touch(t.Context(), []byte("k"), time.Minute)
				return err
			},
			"a put that keeps the expiry": func() error {
				_, err := c.Cache("c").Put(t.Context(), []byte("k"), nil, KeepTTL())
				return err
			},
			"a message": func() error {
				_, err := c.Produce(t.Context(), "t", message)
				return err
			},
			"a message of a producer": func() error {
				told := make(chan error, 1)
				err := c.NewProducer("t").Send(t.Context(), message, func(err error) { told <- err })
				return errors.Join(err, <-told)
			},
		} {
			done := background(ask)
			if c.link.current() == nil {
				n.accept()
			}
			if err := <-done; status.CodeOf(err) != status.NotSupported {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
