package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/status"
)

func TestAbortFailsAppendThatLacksQuorum(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"replicas": "3"})
		produceAll(t, b, "t", []string{"a"})
		c.partition(c.nodes[0])
		appended := make(chan error, 1)
		go func() { appended <- produce(b, "t", "b") }()
		synctest.Wait()
		b.Abort()
		if synctest.Wait(); len(appended) == 0 {
			t.Fatal("the append still waits, so its caller would keep the broker from closing")
		}
		if err := <-appended; status.Lookup(status.CodeOf(err)).Outcome != status.MaybeApplied {
			t.Errorf("got %v, want an error with an unknown outcome", err)
		}
	})
}
