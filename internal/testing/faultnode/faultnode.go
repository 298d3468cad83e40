// Package faultnode runs a broker whose disk, clock and peer connections can be made to fail at run time. It
// runs the production daemon (internal/server/daemon) on a file system, a clock and a dialer that inject faults.
//
// Faults are set over a TCP control port (flag -control), one command per line. The reply is "ok" once the
// fault is in effect, or an error message:
//
//	sync ok|fail|hang              make file syncs succeed, fail or block
//	sync delay 2.5ms               make each file sync take that much longer
//	disk ok|full|empty             report the real free space, none, or the whole disk
//	clock 1h                       set the clock offset
//	peer ADDR|all ok|cut|mute|deaf on connections that this node dialed, block
//	                               nothing, both directions, writes, or reads
//	peer ADDR|all delay 50ms       deliver each write on those connections that much
//	                               later, without limiting their throughput
//
// Only tests and internal/testing/faultnode/cmd import this package. It is not part of any released binary.
package faultnode

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
)

// Main runs a broker with the given flags until it receives a signal, and returns the exit status. Once it is
// serving, it prints a line to stderr that includes the control port:
//
//	quire ready listen=… http=… peer=… control=…
func Main(args []string, stderr io.Writer) int {
	var cfg daemon.Config
	cluster := daemon.ClusterConfig{}
	flags := flag.NewFlagSet("faultnode", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&cfg.Node.Dir, "data", "./quire-data", "directory of the data")
	flags.StringVar(&cfg.Listen, "listen", "127.0.0.1:0", "address for clients")
	flags.StringVar(&cfg.HTTP, "http", "127.0.0.1:0", "address for health and metrics")
	flags.StringVar(&cfg.Kafka.Listen, "kafka", "", "address for Kafka clients; empty for none")
	flags.StringVar(&cfg.Redis, "redis", "", "address for Redis clients; empty for none")
	flags.StringVar(&cluster.Name, "node", "n1", "name of the node")
	flags.StringVar(&cluster.Peer, "peer", "127.0.0.1:0", "address for other brokers")
	control := flags.String("control", "127.0.0.1:0", "address for faults")
	join := flags.String("join", "", "peer addresses of the cluster to join, separated by commas")
	secret := flags.String("secret", "the secret of the faultnodes", "what all nodes know")
	flags.BoolVar(&cluster.Secure, "secure-peers", false, "whether connections between nodes are encrypted")
	flags.IntVar(&cfg.Node.BusyQueueRate, "busy-queue", 0, "records a second from which on a queue is cut; 0 is the default")
	memory := flags.Int64("memory", 0, "memory budget in bytes; 0 uses the fixed default sizes")
	adminURL := flags.String("admin-url", "", "require TLS and logins, and write the first administrator's URL to this file")
	if flags.Parse(args) != nil {
		return 2
	}
	if *memory != 0 {
		var err error
		if cfg.Node.Memory, err = membudget.Divide(*memory, membudget.Servers{HTTP: cfg.HTTP != "", Redis: cfg.Redis != "", Kafka: cfg.Kafka.Listen != ""}); err != nil {
			fmt.Fprintln(stderr, "faultnode:", err)
			return 2
		}
	}
	if *adminURL != "" {
		cfg.Secure = true
		cfg.FirstAdmin = func(url string) (func(), error) {
			return func() {}, os.WriteFile(*adminURL, []byte(url), 0o600)
		}
	}
	if *join != "" {
		cluster.Join = strings.Split(*join, ",")
	}
	cluster.Secret = []byte(*secret)
	cfg.Cluster = &cluster
	if err := run(cfg, *control, stderr); err != nil {
		fmt.Fprintln(stderr, "faultnode:", err)
		return 1
	}
	return 0
}

// run runs the daemon and the control port.
func run(cfg daemon.Config, control string, stderr io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	port, err := net.Listen("tcp", control)
	if err != nil {
		return err
	}
	defer port.Close()
	go daemon.ManageRuntime(ctx, cfg.Node.Memory.Total) // returns with ctx
	f := newFaults()
	go f.serve(port) // returns when the port is closed
	cfg.Node.FS, cfg.Node.Clock, cfg.Cluster.Dial = f.disk(vfs.Default), f.now, f.dial
	cfg.Node.Log = slog.New(slog.NewTextHandler(stderr, nil))
	// Use little disk space, because tests run many nodes with little data.
	cfg.Node.Store = storage.Config{JournalFileBytes: 4 << 20, BallastReserve: -1}
	cfg.Node.Registry = prometheus.NewRegistry()
	cfg.Node.Registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	cfg.Name = "faultnode"
	cfg.Ready = func(at daemon.Addresses) {
		fmt.Fprintf(stderr, "quire ready listen=%v http=%v peer=%s control=%v\n", at.Native, at.HTTP, cfg.Cluster.Peer, port.Addr())
	}
	return daemon.Run(ctx, cfg)
}
