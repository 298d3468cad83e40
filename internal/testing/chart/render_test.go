//go:build chart && linux

package chart

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	chartDir  = "../../../packaging/chart"
	namespace = "shop"
	// waitTimeout limits every wait for a condition.
	waitTimeout = 2 * time.Minute
)

// try runs a program with additional variables and an input.
func try(t *testing.T, env []string, input string, args ...string) (stdout, stderr string, err error) {
	var out, errOut bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), strings.NewReader(input), &out, &errOut
	err = cmd.Run()
	return out.String(), errOut.String(), err
}

// run is like try, but fails the test if the program fails or warns.
func run(t *testing.T, env []string, input string, args ...string) string {
	t.Helper()
	stdout, stderr, err := try(t, env, input, args...)
	if err != nil || strings.Contains(strings.ToLower(stderr), "warning") {
		t.Fatalf("%s: %v\n%s%s", strings.Join(args, " "), err, stdout, stderr)
	}
	return stdout
}

// start starts a process that ends with the test at the latest. The channel is closed when it has exited.
func start(t *testing.T, cmd *exec.Cmd, log *os.File) <-chan struct{} {
	t.Helper()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr.Pdeathsig = log, log, syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // callers read cmd.ProcessState
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-exited
	})
	return exited
}

// newLog returns a file for the output of processes. Its end is shown if the test fails.
func newLog(t *testing.T) *os.File {
	log, err := os.Create(t.TempDir() + "/log")
	check(t, err)
	t.Cleanup(func() {
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s", text[max(0, len(text)-20_000):])
		}
		_ = log.Close()
	})
	return log
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := f(); err != nil; err = f() {
		if time.Now().After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
		tasks.Pause(t.Context(), 100*time.Millisecond)
	}
}

// loopbackNetwork returns the first three numbers of loopback addresses that no other test is likely to use, so that
// ports can be fixed.
func loopbackNetwork() string {
	random := rand.New(rand.NewPCG(uint64(os.Getpid()), uint64(time.Now().UnixNano())))
	return fmt.Sprintf("127.%d.%d.", 100+random.IntN(150), random.IntN(256))
}

// template returns the arguments of helm that render the chart.
func template(set string) []string {
	return []string{"helm", "template", "quire", chartDir, "--namespace", namespace, "--set", set}
}

// release holds rendered objects by KIND/NAME.
type release map[string]*yaml.Node

func render(t *testing.T, set string) release {
	t.Helper()
	objects := release{}
	for in := yaml.NewDecoder(strings.NewReader(run(t, nil, "", template(set)...))); ; {
		var doc yaml.Node
		err := in.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return objects
		}
		check(t, err)
		var head struct {
			Kind     string
			Metadata struct{ Name string }
		}
		check(t, doc.Decode(&head))
		objects[head.Kind+"/"+head.Metadata.Name] = &doc
	}
}

// field decodes the part of an object at a path of keys.
func field[T any](t *testing.T, r release, object string, path ...string) (value T) {
	t.Helper()
	node := r[object]
	for _, key := range path {
		var fields map[string]yaml.Node
		if node == nil || node.Decode(&fields) != nil || fields[key].Kind == 0 {
			t.Fatalf("%s has no field %s", object, strings.Join(path, "."))
		}
		node = new(fields[key])
	}
	check(t, node.Decode(&value))
	return value
}

func TestInvalidValuesAreRejected(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"replica=5":                "replica",
		"replicas=0":               "replicas",
		"resources.limits=null":    "limits",
		"backup.directory=../x":    "directory",
		"backup.enabled=true":      "backup.claim must name",
		"certManager.enabled=true": "issuerRef.name must name",
		"settings.join=other:4601": "settings.join is set by the chart",

		"kafka.externalDomain=example.com":     "needs kafka.enabled",
		"kafka.externalDomain=example.com:1":   "externalDomain",
		"kafka.externalListener=true":          "needs kafka.externalDomain",
		"settings.kafka=:9092":                 "settings.kafka is set by the chart",
		"settings.loglevel=debug":              "loglevel",
		"settings.memory=1GB":                  "memory",
		"settings.memory=8GiB":                 "settings.memory (8GiB) exceeds resources.limits.memory (2Gi)",
		"resources.limits.memory=1Gi":          "resources.requests.memory (2Gi) exceeds resources.limits.memory (1Gi)",
		"resources.limits.memory=2G":           "resources.requests.memory (2Gi) exceeds",
		"resources.limits.memory=4GB":          "4GB",
		"resources.limits.cpu=0.25":            "resources.requests.cpu (500m) exceeds",
		"backup.resources.limits.memory=128Mi": "backup.resources.requests.memory (256Mi) exceeds",
		"storage.size=100GB":                   "size",
		"backup.schedule=daily":                "schedule",
		"backup.schedule=0 2 * *":              "schedule",
	} {
		if _, stderr, err := try(t, nil, "", template(set)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: got %v and %q, want an error with %q", set, err, stderr, want)
		}
	}
}

func TestValidValuesAreAccepted(t *testing.T) {
	t.Parallel()
	for _, set := range []string{
		"resources.limits.memory=1Gi,resources.requests.memory=1024Mi,resources.limits.cpu=1,settings.memory=800MiB",
		"resources.requests=null,resources.limits.memory=1e9,settings.memory=536870912,backup.resources=null",
		"enabled=true,global.team=shop", // as a dependency of another chart
		"settings.memory=auto,storage.size=1.5Ti,backup.schedule=@daily",
		"settings=null,storage.size=100G,backup.schedule=*/30 1-5 * JAN mon-fri",
	} {
		run(t, nil, "", template(set)...)
	}
}

func TestReleaseNameMustSuitAService(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"1st", "eu.quire"} {
		_, stderr, err := try(t, nil, "", "helm", "template", name, chartDir)
		if err == nil || !strings.Contains(stderr, "not a valid name for a Service") {
			t.Errorf("%s: got %v and %q, want an error about the name", name, err, stderr)
		}
		run(t, nil, "", "helm", "template", name, chartDir, "--set", "fullnameOverride=first")
	}
}

func TestReservedSettingsAreDocumented(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../../docs/operate/kubernetes.md")
	check(t, err)
	_, list, _ := strings.Cut(string(doc), "the chart sets itself:\n\n")
	list, _, _ = strings.Cut(list, "\n\n")
	objects := render(t, "certManager.enabled=true,certManager.issuerRef.name=ca")
	containers := field[[]struct{ Env []struct{ Name string } }](t, objects, "StatefulSet/quire",
		"spec", "template", "spec", "containers")
	for _, variable := range containers[0].Env {
		name, ok := strings.CutPrefix(variable.Name, "QUIRE_")
		name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
		if ok && name != "config" && !strings.Contains(list, "`"+name+"`") {
			t.Errorf("docs/operate/kubernetes.md does not list the reserved setting %s", name)
		}
	}
}

func TestOnlySettingsRestartPods(t *testing.T) {
	t.Parallel()
	pod := func(set string) any { return field[any](t, render(t, set), "StatefulSet/quire", "spec", "template") }
	three := pod("replicas=3")
	if diff := cmp.Diff(three, pod("replicas=7,backup.enabled=true,backup.claim=b")); diff != "" {
		t.Errorf("scaling changes the pods: %s", diff)
	}
	if cmp.Equal(three, pod("settings.log-level=debug")) {
		t.Error("a changed setting does not change the pods")
	}
}

func TestPrometheusRuleHasPackagedAlerts(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(chartDir + "/../alerts.yaml")
	check(t, err)
	var want any
	check(t, yaml.Unmarshal(bytes.ReplaceAll(text, []byte(`job="quire`), []byte(`job="eu`)), &want))
	got := field[any](t, render(t, "monitoring.prometheusRule=true,monitoring.job=eu"), "PrometheusRule/quire", "spec")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
