//go:build chart && linux

package chart

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// podSpec holds the fields of a pod that decide how its process runs.
type podSpec struct {
	SecurityContext struct {
		User  int `yaml:"runAsUser"`
		Group int `yaml:"runAsGroup"`
	} `yaml:"securityContext"`
	Containers []container
	Volumes    []volume
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name   string
		Number int `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   probe `yaml:"startupProbe"`
	Readiness probe `yaml:"readinessProbe"`
	Liveness  probe `yaml:"livenessProbe"`
}

type probe struct {
	Get struct{ Port, Path string } `yaml:"httpGet"`
}

type volume struct {
	Name      string
	ConfigMap struct{ Name string } `yaml:"configMap"`
	Secret    struct {
		Name  string `yaml:"secretName"`
		Items []struct{ Key, Path string }
	}
	Claim struct {
		Name string `yaml:"claimName"`
	} `yaml:"persistentVolumeClaim"`
}

// kubelet runs rendered pods. Each is a process with the pod's user, in a root directory that has only the binary, the
// pod's volumes and a hosts file that stands in for DNS.
//
// It departs from the rendered pod in one way. Pods share the machine's network, so wildcard listen addresses become
// the pod's own loopback address, and QUIRE_SECURE keeps TLS and logins on there.
type kubelet struct {
	t *testing.T
	// dir has the binary, the hosts file, and a directory for each Secret and each volume claim.
	dir     string
	log     *os.File
	network string
	release release
	pods    map[string]*pod
	// volumeMode holds the permissions with which claims are mounted.
	volumeMode os.FileMode

	mu    sync.Mutex
	hosts map[string]string // IP addresses by DNS name
	used  int               // number of assigned addresses
}

type pod struct {
	container
	ip     string
	cmd    *exec.Cmd
	exited <-chan struct{}
	// claims maps the mount points of volume claims to their directories.
	claims map[string]string
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{t: t, dir: t.TempDir(), log: newLog(t), network: loopbackNetwork(), pods: map[string]*pod{}, hosts: map[string]string{}}
	run(t, []string{"CGO_ENABLED=0"}, "", "go", "build", "-o", k.path("quire"), "../../../cmd/quire")
	check(t, os.Mkdir(k.path("secrets"), 0o700))
	run(t, nil, "", k.path("quire"), "config", "secrets", k.path("secrets", "quire"))
	return k
}

func (k *kubelet) path(names ...string) string { return filepath.Join(k.dir, filepath.Join(names...)) }

func (k *kubelet) secret(name, key string) string {
	value, err := os.ReadFile(k.path("secrets", name, key))
	check(k.t, err)
	return string(value)
}

const serviceHost = "quire." + namespace + ".svc.cluster.local"

// podHost returns the DNS name that Kubernetes gives a pod of the StatefulSet.
func (k *kubelet) podHost(name string) string {
	return name + "." + field[string](k.t, k.release, "StatefulSet/quire", "spec", "serviceName") + "." + namespace + ".svc.cluster.local"
}

// assignAddress gives a broker's pod a new IP address. The service for clients leads to the second pod.
func (k *kubelet) assignAddress(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.used++
	k.hosts[k.podHost(name)] = fmt.Sprint(k.network, k.used)
	k.hosts[serviceHost] = k.hosts[k.podHost("quire-1")]
	var text strings.Builder
	for host, ip := range k.hosts {
		fmt.Fprintln(&text, ip, host)
	}
	check(k.t, os.WriteFile(k.path("hosts"), []byte(text.String()), 0o600))
}

// dial connects the test's own clients to a DNS name of the Kubernetes cluster.
func (k *kubelet) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	k.mu.Lock()
	ip := k.hosts[host]
	k.mu.Unlock()
	if ip == "" {
		return nil, fmt.Errorf("no pod or service has the address %s", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, network, ip+":"+port)
}

// startBrokers starts pods of the StatefulSet.
func (k *kubelet) startBrokers(names ...string) {
	spec := field[podSpec](k.t, k.release, "StatefulSet/quire", "spec", "template", "spec")
	claims := field[[]struct{ Metadata struct{ Name string } }](k.t, k.release, "StatefulSet/quire", "spec", "volumeClaimTemplates")
	for _, name := range names {
		own, data := spec, volume{Name: claims[0].Metadata.Name}
		data.Claim.Name = data.Name + "-" + name
		own.Volumes = append([]volume{data}, spec.Volumes...)
		k.start(name, &own)
	}
}

// runJob runs the pod of a job to its successful end.
func (k *kubelet) runJob(object string, path ...string) {
	k.t.Helper()
	k.start("job", new(field[podSpec](k.t, k.release, object, path...)))
	if code := k.wait("job"); code != 0 {
		k.t.Fatalf("%s exited with status %d", object, code)
	}
}

func (k *kubelet) start(name string, spec *podSpec) {
	root := k.t.TempDir()
	k.mu.Lock()
	p := &pod{container: spec.Containers[0], ip: k.hosts[k.podHost(name)], claims: map[string]string{}}
	k.mu.Unlock()
	k.write(root+"/etc/nsswitch.conf", "hosts: files\n")
	check(k.t, os.Link(k.path("hosts"), root+"/etc/hosts"))
	check(k.t, os.Link(k.path("quire"), root+"/quire"))
	for _, m := range p.Mounts {
		for _, v := range spec.Volumes {
			if v.Name == m.Name {
				k.mount(p, &v, root+m.Path)
			}
		}
	}
	user, group := spec.SecurityContext.User, spec.SecurityContext.Group
	p.cmd = &exec.Cmd{Path: "/quire", Args: append([]string{"quire"}, p.Args...), Dir: "/", Env: k.environment(name, p)}
	p.cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: root, Cloneflags: syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: group, HostID: os.Getgid(), Size: 1}},
	}
	p.exited, k.pods[name] = start(k.t, p.cmd, k.log), p
}

func (k *kubelet) write(path, content string) {
	check(k.t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(k.t, os.WriteFile(path, []byte(content), 0o400))
}

// mount fills a mount point. A claim's directory is moved there until the pod ends.
func (k *kubelet) mount(p *pod, v *volume, at string) {
	switch {
	case v.Claim.Name != "":
		p.claims[at] = k.path("claims", v.Claim.Name)
		check(k.t, os.MkdirAll(p.claims[at], 0o700))
		check(k.t, os.Rename(p.claims[at], at))
		check(k.t, os.Chmod(at, k.volumeMode))
	case v.ConfigMap.Name != "":
		for key, content := range field[map[string]string](k.t, k.release, "ConfigMap/"+v.ConfigMap.Name, "data") {
			k.write(at+"/"+key, content)
		}
	case len(v.Secret.Items) == 0:
		check(k.t, os.CopyFS(at, os.DirFS(k.path("secrets", v.Secret.Name))))
	default:
		for _, item := range v.Secret.Items {
			k.write(at+"/"+item.Path, k.secret(v.Secret.Name, item.Key))
		}
	}
}

// environment resolves a container's variables. As in Kubernetes, $(NAME) refers to an earlier one.
func (k *kubelet) environment(name string, p *pod) []string {
	env, earlier := []string{"QUIRE_SECURE=true"}, []string{}
	for _, v := range p.Env {
		value := strings.NewReplacer(earlier...).Replace(v.Value)
		switch {
		case v.From.Field.Path == "metadata.name":
			value = name
		case v.From.Secret.Name != "":
			value = k.secret(v.From.Secret.Name, v.From.Secret.Key)
		case strings.HasPrefix(value, ":"):
			value = p.ip + value
		}
		env, earlier = append(env, v.Name+"="+value), append(earlier, "$("+v.Name+")", value)
	}
	return env
}

// wait waits for a pod's process to end, releases its volumes, and returns its exit status.
func (k *kubelet) wait(name string) int {
	k.t.Helper()
	p := k.pods[name]
	ctx, cancel := context.WithTimeout(k.t.Context(), waitTimeout)
	defer cancel()
	select {
	case <-p.exited:
	case <-ctx.Done():
		k.t.Fatalf("%s has not exited", name)
	}
	for at, dir := range p.claims {
		check(k.t, os.Chmod(at, 0o700))
		check(k.t, os.Rename(at, dir))
	}
	return p.cmd.ProcessState.ExitCode()
}

func (k *kubelet) stop(signal syscall.Signal, names ...string) {
	k.t.Helper()
	for _, name := range names {
		_ = k.pods[name].cmd.Process.Signal(signal) // a removed broker has exited already
	}
	for _, name := range names {
		k.wait(name)
	}
}

func (k *kubelet) deleteClaims(names ...string) {
	for _, name := range names {
		check(k.t, os.RemoveAll(k.path("claims", "data-"+name)))
	}
}

// awaitReady waits until brokers have passed their startup, readiness and liveness probes.
func (k *kubelet) awaitReady(names ...string) {
	k.t.Helper()
	for _, name := range names {
		p := k.pods[name]
		for _, probe := range []probe{p.Startup, p.Readiness, p.Liveness} {
			eventually(k.t, name+probe.Get.Path, func() error {
				select {
				case <-p.exited:
					k.t.Fatalf("%s has exited: %v", name, p.cmd.ProcessState)
				default:
				}
				return p.check(probe)
			})
		}
	}
}

func (p *pod) check(probe probe) error {
	for _, port := range p.Ports {
		if port.Name != probe.Get.Port {
			continue
		}
		web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitTimeout}
		response, err := web.Get(fmt.Sprintf("http://%s:%d%s", p.ip, port.Number, probe.Get.Path))
		if err != nil {
			return err
		}
		if _ = response.Body.Close(); response.StatusCode != http.StatusOK {
			return fmt.Errorf("status %s", response.Status)
		}
		return nil
	}
	return fmt.Errorf("the container has no port %q", probe.Get.Port)
}

// logged counts the occurrences of text in the output of all pods.
func (k *kubelet) logged(text string) int {
	all, err := os.ReadFile(k.log.Name())
	check(k.t, err)
	return strings.Count(string(all), text)
}
