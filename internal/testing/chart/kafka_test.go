//go:build chart && linux

package chart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestKafkaPortHasAnAddressPerPod(t *testing.T) {
	t.Parallel()
	const internal = "$(QUIRE_NODE).quire-headless.shop.svc.cluster.local"
	const external = `kafka.enabled=true,kafka.externalDomain=example.com,kafka.service.annotations.dns=\{host\},` +
		"certManager.enabled=true,certManager.issuerRef.name=ca"
	for set, want := range map[string]struct {
		listen, advertise string
		services          int
	}{
		"replicas=3":         {"off", internal, 0},
		"kafka=null":         {"off", internal, 0},
		"kafka.enabled=true": {":9092", internal, 2},
		external:             {":9092", "$(QUIRE_NODE).example.com", 5},
	} {
		objects, env, services := render(t, set), map[string]string{}, 0
		type container struct {
			Env []struct{ Name, Value string }
		}
		for _, v := range field[[]container](t, objects, "StatefulSet/quire", "spec", "template", "spec", "containers")[0].Env {
			env[v.Name] = v.Value
		}
		for name := range objects {
			type port struct{ Port int }
			if strings.HasPrefix(name, "Service/") && slices.Contains(field[[]port](t, objects, name, "spec", "ports"), port{9092}) {
				services++
			}
		}
		if env["QUIRE_KAFKA"] != want.listen || env["QUIRE_KAFKA_ADVERTISE"] != want.advertise || services != want.services {
			t.Errorf("%s: %d services have the port, and the environment is %v; want %+v", set, services, env, want)
		}
	}
	objects := render(t, external)
	for i := range 3 {
		pod := fmt.Sprint("quire-", i)
		selected := field[string](t, objects, "Service/"+pod+"-kafka", "spec", "selector", "statefulset.kubernetes.io/pod-name")
		if host := field[string](t, objects, "Service/"+pod+"-kafka", "metadata", "annotations", "dns"); selected != pod || host != pod+".example.com" {
			t.Errorf("the service of %s selects %s, and has the name %s", pod, selected, host)
		}
	}
	if names := field[[]string](t, objects, "Certificate/quire", "spec", "dnsNames"); !slices.Contains(names, "*.example.com") {
		t.Errorf("the certificate is only for %q", names)
	}
}

func TestExternalKafkaListenerLeavesInternalNames(t *testing.T) {
	t.Parallel()
	objects, env := render(t, "kafka.enabled=true,kafka.externalDomain=example.com,kafka.externalListener=true"), map[string]string{}
	type container struct {
		Env []struct{ Name, Value string }
	}
	for _, v := range field[[]container](t, objects, "StatefulSet/quire", "spec", "template", "spec", "containers")[0].Env {
		env[v.Name] = v.Value
	}
	for name, want := range map[string]string{
		"QUIRE_KAFKA": ":9092", "QUIRE_KAFKA_ADVERTISE": "$(QUIRE_NODE).quire-headless.shop.svc.cluster.local",
		"QUIRE_KAFKA_EXTERNAL": ":9093", "QUIRE_KAFKA_EXTERNAL_ADVERTISE": "$(QUIRE_NODE).example.com:9092",
	} {
		if env[name] != want {
			t.Errorf("%s is %q, want %q", name, env[name], want)
		}
	}
	type port struct {
		Port       int
		TargetPort string `json:"targetPort" yaml:"targetPort"`
	}
	for service, target := range map[string]string{"quire": "kafka", "quire-0-kafka": "kafka-external"} {
		if ports := field[[]port](t, objects, "Service/"+service, "spec", "ports"); !slices.Contains(ports, port{9092, target}) {
			t.Errorf("the service %s has the ports %v, want 9092 for %s", service, ports, target)
		}
	}
}
