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

// build locates the servers that the chosen comparisons need. Unless opts names their binaries, it builds Quire and
// the nats-server version in go.mod.
func build(ctx context.Context, dir string, opts settings, chosen []comparison) (systems, error) {
	s := systems{quire: opts.quire, redis: opts.redis, nats: opts.nats}
	var err error
	if s.self, err = executablePath(); err != nil {
		return s, err
	}
	if s.quire == "" {
		if s.quire, err = buildQuire(ctx, dir); err != nil {
			return s, err
		}
	}
	s.versions = moduleVersions()
	if s.versions["quire"], err = quireVersion(ctx, s.quire); err != nil {
		return s, err
	}
	needs := func(system string) bool {
		return slices.ContainsFunc(chosen, func(c comparison) bool { return c.Peer.system() == system })
	}
	if needs(jetstreamCommand) {
		if s.nats == "" {
			s.nats = filepath.Join(dir, "nats-server")
			if _, err := output(ctx, "", "go", "build", "-o", s.nats, natsServer); err != nil {
				return s, err
			}
		}
		version, err := output(ctx, "", s.nats, "--version")
		if err != nil {
			return s, err
		}
		s.versions["nats-server"] = strings.TrimPrefix(version, "nats-server: ")
	}
	if needs(redisCommand) {
		if s.versions[redisServer], err = redisVersion(ctx, s.redis); err != nil {
			return s, err
		}
	}
	if needs(rabbitCommand) || needs(streamCommand) {
		s.rabbit, s.versions[rabbitServer], err = findRabbit(opts.rabbit)
	}
	return s, err
}

// buildQuire builds the enclosing checkout into dir and returns the binary's path.
func buildQuire(ctx context.Context, dir string) (string, error) {
	module, err := output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "quire")
	_, err = output(ctx, filepath.Join(module, "..", ".."), "go", "build", "-buildvcs=true", "-o", program, "./cmd/quire")
	return program, err
}

// redisVersion returns the version of a Redis server binary.
func redisVersion(ctx context.Context, program string) (string, error) {
	text, err := output(ctx, "", program, "--version")
	if err != nil {
		return "", fmt.Errorf("the comparison with Redis requires %s; install it or name it with -redis: %w", redisServer, err)
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(text, "Redis server "), " ")
	return version, nil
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
		case "github.com/rabbitmq/rabbitmq-stream-go-client":
			versions["rabbitmq-stream-go-client"] = m.Version
		}
	}
	return versions
}

// output runs a command in dir and returns its trimmed standard output.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", filepath.Base(name), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
