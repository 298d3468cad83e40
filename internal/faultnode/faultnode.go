// Package faultnode is a broker whose disk, clock and connections can be made to fail
// while it runs. It runs internal/daemon, the same as the program that is shipped, over a
// file system, a clock and a dialer that do what they are told.
//
// Faults are told over a port of their own (Config.Control), a line each, which is
// answered with "ok" or what is wrong with it once it holds:
//
//	sync ok|fail|hang              syncs of files
//	disk ok|full                   whether there is space left
//	clock 1h                       how far the clock is off
//	peer ADDR|all ok|cut|mute|deaf what passes on the connections that this node has made
//	                               to a peer: all, nothing, nothing there, nothing back
//	peer ADDR|all delay 50ms       how long each write there takes
//
// Only tests and internal/faultnode/cmd use it; no program that is shipped contains it.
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

	"github.com/quirelog/quire/internal/daemon"
	"github.com/quirelog/quire/internal/segment"
)

// Main runs a broker with the flags of args until a signal ends it, and returns its exit
// status. When it serves it says so on stderr, with the address of the port for faults:
// quire ready listen=… http=… control=…
func Main(args []string, stderr io.Writer) int {
	var cfg daemon.Config
	cluster := daemon.ClusterConfig{}
	flags := flag.NewFlagSet("faultnode", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&cfg.Node.Dir, "data", "./quire-data", "directory of the data")
	flags.StringVar(&cfg.Listen, "listen", "127.0.0.1:0", "address for clients")
	flags.StringVar(&cfg.HTTP, "http", "127.0.0.1:0", "address for health and metrics")
	flags.StringVar(&cfg.Redis, "redis", "", "address for Redis clients; empty for none")
	flags.StringVar(&cluster.Name, "node", "n1", "name of the node")
	flags.StringVar(&cluster.Peer, "peer", "127.0.0.1:0", "address for other brokers")
	control := flags.String("control", "127.0.0.1:0", "address for faults")
	join := flags.String("join", "", "peer addresses of the cluster to join, separated by commas")
	secret := flags.String("secret", "the secret of the faultnodes", "what all nodes know")
	flags.BoolVar(&cluster.Secure, "secure-peers", false, "whether connections between nodes are encrypted")
	flags.IntVar(&cfg.Node.BusyQueueRate, "busy-queue", 0, "records a second from which on a queue is cut; 0 is the default")
	if flags.Parse(args) != nil {
		return 2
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

// run runs the daemon, and the port for faults beside it.
func run(cfg daemon.Config, control string, stderr io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	port, err := net.Listen("tcp", control)
	if err != nil {
		return err
	}
	defer port.Close()
	f := newFaults()
	go f.serve(port) // ends with the port
	cfg.Node.FS, cfg.Node.Clock, cfg.Cluster.Dial = f.disk(vfs.Default), f.now, f.dial
	cfg.Node.Log = slog.New(slog.NewTextHandler(stderr, nil))
	// Tests have many of these, and little in each.
	cfg.Node.Store = segment.Config{JournalFileBytes: 4 << 20, BallastReserve: -1}
	cfg.Name = "faultnode"
	cfg.Ready = func(native, http, _ net.Addr) {
		fmt.Fprintf(stderr, "quire ready listen=%v http=%v peer=%s control=%v\n", native, http, cfg.Cluster.Peer, port.Addr())
	}
	return daemon.Run(ctx, cfg)
}
