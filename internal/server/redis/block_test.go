package redis

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestReaderIsBlockedOnlyAfterItsFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		newServer(t, Config{Service: serviceOf(broker)}).do("xadd s * f v")
		reader := newServer(t, Config{Service: serviceOf(distantBroker{broker, time.Second})})
		observer := connect(t, reader.server)
		reader.send("xread block 0 streams s $")
		synctest.Wait()
		observer.expectParts("info clients", "blocked_clients:0")
		virtual.Sleep(5 * time.Second)
		observer.expectParts("info clients", "blocked_clients:1")
		observer.expectParts("client list", "flags=b")
	})
}
