// Package chart tests the Helm chart in packaging/chart. It validates the chart's objects with a real Kubernetes API
// server, and runs the rendered containers as processes through the life of a cluster.
//
// The package contains only tests, which have the build tag chart. They need Linux with user namespaces, and helm,
// kubectl, kube-apiserver and etcd on PATH. All traffic stays on loopback addresses.
package chart
