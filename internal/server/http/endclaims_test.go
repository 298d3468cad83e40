//go:build ci

package httpfront_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestClaimIsEndedThroughAnyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const mail = "/v1/topics/orders/queues/mail"
		c := startCluster(t, 3)
		c.do(0, "PUT", "/v1/topics/orders", "")
		c.do(0, "POST", mail+"/claim", "")
		virtual.Sleep(30 * time.Second) // the nodes learn of each other, and the queue finds its place
		for node := range 3 {
			claimed, began := make(chan string, 1), time.Now()
			go func() { claimed <- c.do(node, "POST", mail+"/claim?wait=50s&worker=w1", "") }()
			virtual.Sleep(time.Second)
			c.do((node+1)%3, "POST", mail+"/claims/end", `{"worker":"w1"}`)
			if got := <-claimed; got != "" || time.Since(began) > 2*time.Second {
				t.Errorf("the claim at node %d returned %q after %v", node, got, time.Since(began))
			}
		}
	})
}
