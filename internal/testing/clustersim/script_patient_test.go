//go:build simruntime

package clustersim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// patientRequests are sent by clients that have no timeout of their own. An HTTP request is a method, a path and an
// optional body, and anything else is a Redis command.
var patientRequests = []string{
	"POST /v1/topics/t/records x",
	"GET /v1/topics/t/records?from=end&wait=1s",
	"POST /v1/topics/t/queues/q/claim?wait=1s",
	`POST /v1/topics/t/groups/g/next {"member":"m","wait":"1s"}`,
	"PUT /v1/topics/c/keys/k v",
	"GET /v1/topics/c/keys/k",
	"SET k v",
	"GET k",
	"INCR n",
	"XADD s * f v",
	"XREAD BLOCK 1000 STREAMS s $",
	"PUBLISH news x",
}

// askPatiently sends one of patientRequests to m on a new connection, and waits up to failoverTime for the response.
func (w *world) askPatiently(m *machine, request string) error {
	words := append(strings.Fields(request), "")
	if !strings.HasPrefix(words[1], "/") {
		c := w.sendText(m, redisPort, request+"\r\n")
		defer c.Close()
		line, err := bufio.NewReader(c).ReadString('\n')
		if strings.HasPrefix(line, "-") {
			return errors.New(line)
		}
		return err
	}
	c := w.sendText(m, httpPort, fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s",
		words[0], words[1], m.name, len(words[2]), words[2]))
	defer c.Close()
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(res.Body)
	if res.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", res.Status, body)
	}
	return err
}

// releasePatientClients gives each node in turn a lasting fault. It must answer each request in time, if only with an
// error, or close the connection.
func releasePatientClients(t *testing.T, fault string) {
	withAllServers(t, func(w *world, n1, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		w.createAt(n1, "c", client.TopicCache)
		for _, request := range patientRequests {
			w.must(w.askPatiently(n1, request))
		}
		for _, m := range w.machines {
			var clients sync.WaitGroup
			until := time.Now().Add(2 * failoverTime)
			for _, request := range patientRequests {
				clients.Go(func() {
					for ; time.Now().Before(until); time.Sleep(200 * time.Millisecond) {
						began := time.Now()
						if err := w.askPatiently(m, request); errors.Is(err, os.ErrDeadlineExceeded) {
							w.failf("silent-stall", "%s did not answer %s", m.name, request)
						} else if took := time.Since(began); took > failoverTime/2 {
							w.logf("%s answered %s after %v: %v", m.name, request, took, err)
						}
					}
				})
			}
			time.Sleep(2 * time.Second)
			heal := faults[fault](w, m)
			clients.Wait()
			heal()
			w.eventually("unhealthy", w.healthy)
		}
	})
}

func TestIsolatedNodeReleasesPatientClients(t *testing.T) { releasePatientClients(t, "isolate") }

func TestNodeThatCannotDialReleasesPatientClients(t *testing.T) { releasePatientClients(t, "nodial") }

func TestNodeWithFrozenDiskReleasesPatientClients(t *testing.T) {
	releasePatientClients(t, "frozendisk")
}
