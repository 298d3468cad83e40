//go:build ci

package node_test

import (
	"testing"

	"github.com/quirelog/quire/internal/testing/testscale"
)

func TestMain(m *testing.M) {
	testscale.Overlap(8) // the cluster tests mostly wait for elections and timeouts
	m.Run()
}
