package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

// natsConfig is the nats-server configuration template. It sets only the name, addresses, storage directory and sync
// policy.
const natsConfig = `server_name: %q
listen: %q
client_advertise: %q
jetstream {
	store_dir: %q
	%s
}
`

// clusterConfig is the template for the cluster section of the configuration.
const clusterConfig = `cluster {
	name: bench
	listen: %q
	advertise: %q
	routes: [%s]
}
`

// endpoint is an address on which a server listens, and the address under which others reach it.
type endpoint struct{ listen, advertised string }

// endpointsOf returns one endpoint for each node of a block of ports from devcluster.FreePort, starting at port.
func endpointsOf(port, nodes int, network *delay.Network) ([]endpoint, error) {
	all := make([]endpoint, nodes)
	for i := range all {
		listen := fmt.Sprintf("127.0.0.1:%d", port+10*i)
		advertised, err := network.Proxy(listen)
		if err != nil {
			return nil, err
		}
		all[i] = endpoint{listen, advertised}
	}
	return all, nil
}

// serveNATSCluster starts NATS servers with their data in dir, behind the network. More than one form a cluster.
// After an error, the caller must still stop the returned servers.
func serveNATSCluster(ctx context.Context, program, dir string, always bool, nodes int, network *delay.Network) (servers []*server, err error) {
	port, err := devcluster.FreePort(nodes)
	if err != nil {
		return nil, err
	}
	clients, err := endpointsOf(port, nodes, network)
	if err != nil {
		return nil, err
	}
	routes, err := endpointsOf(port+1, nodes, network)
	if err != nil {
		return nil, err
	}
	syncPolicy := ""
	if always {
		syncPolicy = "sync_interval: always"
	}
	for i, c := range clients {
		home := filepath.Join(dir, serverName(i))
		config := fmt.Sprintf(natsConfig, serverName(i), c.listen, c.advertised, home, syncPolicy) + clusterSection(routes, i)
		s, err := serveNATS(ctx, program, home+".conf", config, "nats://"+c.advertised)
		if err != nil {
			return servers, err
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// clusterSection returns the cluster section of one server's configuration, or "" if it is alone.
func clusterSection(routes []endpoint, self int) string {
	var others []string
	for _, r := range slices.Concat(routes[:self], routes[self+1:]) {
		others = append(others, fmt.Sprintf("%q", "nats://"+r.advertised))
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf(clusterConfig, routes[self].listen, routes[self].advertised, strings.Join(others, ", "))
}

// serveNATS writes a configuration file and starts a server from it.
func serveNATS(ctx context.Context, program, file, config, url string) (*server, error) {
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	return start(ctx, exec.Command(program, "-c", file), func(line string) string {
		if strings.HasSuffix(line, "Server is ready") {
			return url
		}
		return ""
	})
}
