//go:build chart && linux

package chart

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// startAPIServer starts etcd and an API server, and returns the variables that direct kubectl and helm to it.
func startAPIServer(t *testing.T) (env []string) {
	dir, ip, token, log := t.TempDir(), loopbackNetwork()+"1", rand.Text(), newLog(t)
	write := func(name, content string) string {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		return filepath.Join(dir, name)
	}
	ca, err := tlsconf.NewAuthority() // only its key is needed, to sign the tokens of service accounts
	check(t, err)
	keypair, err := ca.Encode()
	check(t, err)
	key := write("key.pem", string(keypair))
	clients, peers := "http://"+ip+":2379", "http://"+ip+":2380"
	start(t, exec.Command("etcd", "--data-dir", dir+"/etcd", "--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers), log)
	server := "https://" + ip + ":6443"
	arguments := []string{
		"--etcd-servers", clients, "--bind-address", ip, "--advertise-address", ip, "--secure-port", "6443",
		"--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "10.0.0.0/24", "--cert-dir", dir,
		"--token-auth-file", write("tokens.csv", token+",test,test,system:masters\n"), "--authorization-mode", "RBAC",
		"--service-account-issuer", server, "--service-account-key-file", key, "--service-account-signing-key-file", key,
	}
	env = []string{"HOME=" + dir, "KUBECONFIG=" + write("kubeconfig", fmt.Sprintf(`{
		"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": "apiserver.crt"}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": %q}}]
	}`, server, token, namespace))}
	var exited <-chan struct{}
	eventually(t, "the API server", func() error {
		select {
		case <-exited: // on a busy machine, it can time out while it starts
			exited = nil
		default:
		}
		if exited == nil {
			exited = start(t, exec.Command("kube-apiserver", arguments...), log)
		}
		tasks.Pause(t.Context(), time.Second) // starting kubectl takes CPU time from the server
		_, stderr, err := try(t, env, "", "kubectl", "get", "--raw", "/readyz")
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
	return env
}

// prerequisites returns a namespace with the restricted pod security level, and definitions of the custom resources.
// The definitions have no schemas, so only the metadata of those objects is validated.
func prerequisites() string {
	objects := `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "` + namespace + `", "labels": {
		"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"}}}`
	for kind, group := range map[string]string{
		"Certificate": "cert-manager.io", "ServiceMonitor": "monitoring.coreos.com", "PrometheusRule": "monitoring.coreos.com",
	} {
		objects += fmt.Sprintf(`{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
			"metadata": {"name": "%[1]ss.%[2]s"},
			"spec": {"group": %[2]q, "scope": "Namespaced", "names": {"plural": "%[1]ss", "kind": %[3]q},
				"versions": [{"name": "v1", "served": true, "storage": true,
					"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`,
			strings.ToLower(kind), group, kind)
	}
	return objects
}

const allFeatures = "replicas=5,redis.enabled=true,backup.enabled=true,backup.claim=backups,certManager.enabled=true," +
	"certManager.issuerRef.name=company,certManager.dnsNames={quire.example.com},monitoring.serviceMonitor=true," +
	"monitoring.prometheusRule=true,monitoring.labels.release=prometheus,spread.zones=required,image.pullSecrets={pull}," +
	"nodeSelector.disk=ssd,tolerations[0].operator=Exists,podAnnotations.team=data,priorityClassName=high,existingSecret=own," +
	"service.type=LoadBalancer,service.annotations.team=data,settings.tls-client-ca=/clients/ca.crt," +
	"kafka.enabled=true,kafka.externalDomain=kafka.example.com,kafka.service.annotations.team=data," +
	"extraVolumes[0].name=clients,extraVolumes[0].secret.secretName=clients," +
	"extraVolumeMounts[0].name=clients,extraVolumeMounts[0].mountPath=/clients"

func TestAPIServerAcceptsChart(t *testing.T) {
	t.Parallel()
	env := startAPIServer(t)
	run(t, env, prerequisites(), "kubectl", "create", "-f", "-")
	run(t, env, "", "kubectl", "wait", "--for", "condition=established", "--timeout", waitTimeout.String(), "crd", "--all")
	validate := []string{"kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-"}
	const restore = "restore.enabled=true,backup.claim=backups,restore.keySecret=key,restore.backup=2027-01-31T020000Z"
	for _, set := range []string{
		"replicas=3",
		allFeatures,
		restore,
		standbyValues + "standby.mode=follow",
		standbyValues + "standby.mode=promote",
		"replicas=1,spread.hosts=preferred,waitForSync=false,storage.className=fast,backup.enabled=true,backup.claim=b," +
			"fullnameOverride=" + strings.Repeat("q", 44),
	} {
		run(t, env, run(t, nil, "", template(set)...), validate...)
	}

	// The validation must be able to fail.
	for want, objects := range map[string]string{
		"violate PodSecurity": run(t, nil, "", template("podSecurityContext.runAsUser=0")...),
		"unknown field":       strings.Replace(run(t, nil, "", template("replicas=3")...), "startupProbe", "startProbe", 1),
	} {
		if _, stderr, err := try(t, env, objects, validate...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("got %v and %q, want an error with %q", err, stderr, want)
		}
	}

	// An upgrade must not change an immutable field or delete the restored volume.
	run(t, env, "", "helm", "install", "quire", chartDir, "--set", restore)
	for _, mode := range []string{"follow", "promote", "promote,standby.acceptLoss=true"} {
		run(t, env, "", "helm", "upgrade", "quire", chartDir, "--set", standbyValues+"standby.mode="+mode)
	}
	if notes := run(t, env, "", "helm", "upgrade", "quire", chartDir, "--set", allFeatures); !strings.Contains(notes, "create secret generic own") {
		t.Errorf("the notes do not explain the Secret: %s", notes)
	}
	if got := run(t, env, "", "kubectl", "get", "pvc/data-quire-0", "-o", "jsonpath={.metadata.deletionTimestamp}"); got != "" {
		t.Errorf("the restored volume was deleted at %s", got)
	}
}
