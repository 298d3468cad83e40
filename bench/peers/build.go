package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

// systems holds the paths of the executables under test.
type systems struct {
	self, quire, nats, redis, rabbit string
	// versions holds the version of each server and client library.
	versions map[string]string
}

const natsServer = "github.com/nats-io/nats-server/v2"

// build builds Quire from the enclosing checkout. If the chosen comparisons need them, it also builds the
// nats-server version in go.mod and locates the Redis and RabbitMQ servers.
func build(ctx context.Context, dir string, chosen []comparison) (systems, error) {
	s := systems{quire: filepath.Join(dir, "quire"), nats: filepath.Join(dir, "nats-server")}
	var err error
	if s.self, err = self(); err != nil {
		return s, err
	}
	here, err := output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return s, err
	}
	if _, err := output(ctx, filepath.Join(here, "..", ".."), "go", "build", "-buildvcs=true", "-o", s.quire, "./cmd/quire"); err != nil {
		return s, err
	}
	s.versions = moduleVersions()
	if s.versions["quire"], err = quireVersion(ctx, s.quire); err != nil {
		return s, err
	}
	needs := func(system string) bool {
		return slices.ContainsFunc(chosen, func(c comparison) bool { return c.Peer.system() == system })
	}
	if needs(jetstreamCommand) {
		if _, err := output(ctx, "", "go", "build", "-o", s.nats, natsServer); err != nil {
			return s, err
		}
		version, err := output(ctx, "", s.nats, "--version")
		if err != nil {
			return s, err
		}
		s.versions["nats-server"] = strings.TrimPrefix(version, "nats-server: ")
	}
	if needs(redisCommand) {
		if s.redis, err = exec.LookPath(redisServer); err != nil {
			return s, fmt.Errorf("the comparison with Redis requires %s (available as a Debian package): %w", redisServer, err)
		}
		version, err := output(ctx, "", s.redis, "--version")
		if err != nil {
			return s, err
		}
		s.versions[redisServer] = strings.Fields(strings.TrimPrefix(version, "Redis server "))[0]
	}
	if needs(rabbitCommand) {
		s.rabbit, s.versions[rabbitServer] = rabbitScript, rabbitVersion()
	}
	return s, nil
}

// quireVersion returns the binary's version and commit, with a marker if the checkout was modified.
func quireVersion(ctx context.Context, program string) (string, error) {
	var v struct {
		Version, Commit string
		Modified        bool
	}
	text, err := output(ctx, "", program, "version", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &v)
	}
	version := v.Version
	if !strings.Contains(version, v.Commit[:min(len(v.Commit), 12)]) {
		version += " " + v.Commit
	}
	if v.Modified && !strings.Contains(version, "dirty") {
		version += " modified"
	}
	return version, err
}

// moduleVersions returns the versions of the peers' client libraries.
func moduleVersions() map[string]string {
	versions := map[string]string{}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return versions
	}
	for _, m := range info.Deps {
		switch m.Path {
		case "github.com/nats-io/nats.go":
			versions["nats.go"] = m.Version
		case "github.com/synadia-io/orbit.go/jetstreamext":
			versions["jetstreamext"] = m.Version
		case "github.com/redis/rueidis":
			versions["rueidis"] = m.Version
		case "github.com/rabbitmq/amqp091-go":
			versions["amqp091-go"] = m.Version
		}
	}
	return versions
}

// output runs a command in dir and returns its trimmed standard output.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", filepath.Base(name), err, strings.TrimSpace(said.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
