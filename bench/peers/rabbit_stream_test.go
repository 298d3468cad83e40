package main

import (
	"testing"

	"github.com/prometheus/procfs"
)

func TestStreamJobWritesAndReplays(t *testing.T) {
	// The records fill neither the last frame nor both producers equally.
	j := streamJob{
		Payload: 64, Producers: 2, Batch: 100, InFlight: 2, Credits: 2, Records: 1501,
		runFields: runFields{Seed: 7, Server: installedRabbit(t), Dir: t.TempDir()},
	}
	for _, j.Replay = range []bool{false, true} {
		r, err := j.run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations != j.Records || r.PerSecond <= 0 || (r.P50 == 0) != j.Replay || !r.Verified {
			t.Errorf("replay %v: %+v", j.Replay, r)
		}
	}
}

func TestRabbitMQListensOnlyOnLoopback(t *testing.T) {
	node, err := serveRabbit(t.Context(), installedRabbit(t), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer node.stop()
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		t.Fatal(err)
	}
	//lint:ignore SA1019 the replacement is a netlink library, which one test does not justify
	v4, _ := fs.NetTCP()
	//lint:ignore SA1019 as above
	v6, _ := fs.NetTCP6() // absent without IPv6
	const listening = 0x0a
	first, ports := uint64(node.streamPort-3), map[uint64]bool{}
	for _, s := range append(v4, v6...) {
		if s.St != listening || s.LocalPort < first || s.LocalPort > uint64(node.streamPort) {
			continue
		}
		if ports[s.LocalPort] = true; !s.LocalAddr.IsLoopback() {
			t.Errorf("port %d is open on %s", s.LocalPort, s.LocalAddr)
		}
	}
	if len(ports) != 4 {
		t.Errorf("found the ports %v, want those of AMQP, epmd, distribution and streams", ports)
	}
}
