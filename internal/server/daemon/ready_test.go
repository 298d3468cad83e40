//go:build ci

package daemon

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestRedisRunsCommandsOnceDaemonIsReady(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cfg := config(fs)
	cfg.Redis = "127.0.0.1:0"
	cfg.Ready = func(at Addresses) {
		defer stop()
		defer fs.HoldSyncs()() // a topic that is missing now stays missing
		conn, err := net.Dial("tcp", at.Redis.String())
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "INFO persistence\r\nQUIT\r\n")
		if reply, err := io.ReadAll(conn); !bytes.Contains(reply, []byte("\nloading:0")) {
			t.Errorf("got %q and error %v, want loading:0", reply, err)
		}
	}
	if err := Run(ctx, cfg); err != nil {
		t.Fatal(err)
	}
}

func TestReadinessWaitsForRedisTopicsUntilTimeout(t *testing.T) {
	for _, creation := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			topicsExist := make(chan struct{})
			startup := newRedisStartup(topicsExist)
			virtual.Sleep(time.Minute) // the time that it takes to join does not count
			defer time.AfterFunc(creation, func() { close(topicsExist) }).Stop()
			began := time.Now()
			err := startup.wait(t.Context())
			if got, want := time.Since(began), min(creation, redisStartTimeout); got != want || err != nil || startup.pending() {
				t.Errorf("waited %v with error %v and pending=%t, want to be ready after %v", got, err, startup.pending(), want)
			}
		})
	}
}
