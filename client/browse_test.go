package client

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// An older broker would ignore the headers of a filter, and return all records.
func TestHeaderFilterIsNotSentToOlderBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Level = uint32(feature.Browsing.Level() - 1)
		c, filter := n.client(), FilterHeader("region", []byte("eu"))
		errs := make(chan error, 3)
		go func() {
			_, err := c.Fetch(t.Context(), "t", FromStart(), filter, FilterKey([]byte("k")))
			errs <- err
			_, err = c.FetchBackward(t.Context(), "t", FromEnd(), 1)
			errs <- err
			_, err = c.Subscribe(t.Context(), "t", FromEnd(), filter)
			errs <- err
		}()
		b := n.accept()
		want(t, status.CodeOf(<-errs), status.NotSupported)
		want(t, status.CodeOf(<-errs), status.NotSupported)
		id, _ := b.fetch() // resolves the start of the subscription, without the filter
		b.atEnd(id, 10)
		want(t, status.CodeOf(<-errs), status.NotSupported)
	})
}
