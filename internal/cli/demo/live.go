package demo

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

// LiveOptions configures the live demo. Options.Meter is not used.
type LiveOptions struct {
	Options
	// OnProblem is called when a node exits or a part of the workload fails. The demo continues, since stopping a
	// node or deleting a topic is a way to explore the console. Calls may be concurrent.
	OnProblem func(error)
}

// RunLive runs a cluster of three nodes with a workload for the web console, until ctx is canceled. It reports one
// step, which has the console's address. It stops every process that it started.
func RunLive(ctx context.Context, opts LiveOptions) (err error) {
	r := &run{Options: opts.Options}
	events, err := loadEvents()
	if err != nil {
		return err
	}
	port, err := devcluster.FreePort(devcluster.DefaultNodes)
	if err != nil {
		return fmt.Errorf("find free ports for the demo: %w", err)
	}
	remove, err := r.prepare()
	if err != nil {
		return err
	}
	defer func() {
		if e := remove(); err == nil && e != nil {
			err = fmt.Errorf("remove the demo data: %w", e)
		}
	}()

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return devcluster.Run(ctx, devcluster.Config{
		Dir: filepath.Clean(r.Dir), Port: port, Program: opts.Program, Env: opts.Env,
		Ready: func(devcluster.Node) error { return nil },
		Lost:  func(n devcluster.Node, err error) { opts.OnProblem(fmt.Errorf("node %s exited (%v)", n.Name, err)) },
		All: func(nodes []devcluster.Node) error {
			c, err := client.Dial(ctx, addresses(nodes), client.WithName("quire-demo"))
			if err == nil {
				w := &workload{client: c, events: events, onProblem: opts.OnProblem}
				if err = w.createTopics(ctx); err == nil {
					running.Go(func() { w.run(ctx) })
					return opts.OnStep(consoleStep(nodes))
				}
				_ = c.Close()
			}
			if ctx.Err() != nil {
				return nil
			}
			return err
		},
	})
}

func addresses(nodes []devcluster.Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.Listen)
	}
	return strings.Join(all, ",")
}

func consoleStep(nodes []devcluster.Node) Step {
	url, last := "http://"+nodes[0].HTTP+"/console/", nodes[len(nodes)-1]
	s := Step{Name: "console", Title: "Open " + url}
	s.addLine("three nodes replay the earthquakes of 2016 until you press Ctrl-C. Within a minute:")
	s.addLine("  Topics > %s > Ranges   the topic splits under load, and ranges merge", mainTopic)
	s.addLine("  Groups > %s               a slow member falls behind", slowGroup)
	s.addLine("  Queues > %s                failed jobs become dead letters, which you can redrive", notifyQueue)
	s.addLine("to see a failover: kill -9 %d (node %s)", last.PID, last.Name)
	s.addLine("for the command line: export QUIRE_ADDR=%s", addresses(nodes))
	s.addLine("data: %s", Source)
	s.Facts = map[string]any{"url": url, "addr": addresses(nodes), "source": Source}
	return s
}
