//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/rotation"
)

const firstSecret = "a secret of the tests"

// readSecrets returns the machine's secret files.
func (m *machine) readSecrets() (rotation.Files, error) {
	return rotation.Files{Secret: []byte(firstSecret), Next: m.nextSecret}, nil
}

// TestRetiredSecretSurvivesPowerFailures retires the secret while one node is down, and then cuts the power of the
// others. The node that has missed the step must stay out until it has the new secret.
func TestRetiredSecretSurvivesPowerFailures(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		next := []byte("the next secret of the tests")
		w.createAt(n1, "orders", client.TopicLog)
		n3.held++
		n3.kill(true)
		n1.nextSecret, n2.nextSecret = next, next
		w.eventually("retire", func(ctx context.Context) error {
			_, err := w.admin.Admin().Rotate(ctx, client.RetireSecret, client.RotateOptions{Force: true})
			return err
		})
		n1.kill(true)
		n2.kill(true)
		n3.held--
		n3.missedRotation = true
		time.Sleep(20 * time.Second)
		wantAlive := func(want int) {
			w.eventually("alive", func(ctx context.Context) error {
				s, err := w.via(n1).Admin().ClusterStatus(ctx)
				alive := 0
				for _, n := range s.Nodes {
					if n.Alive {
						alive++
					}
				}
				if err == nil && alive != want {
					err = fmt.Errorf("%d nodes are alive, want %d", alive, want)
				}
				return err
			})
			w.eventually("produce", produce(w.via(n2), "orders", 10))
		}
		wantAlive(2)
		n3.nextSecret = next
		wantAlive(3)
	})
}
