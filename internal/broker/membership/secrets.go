package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/status"
)

// secretPollInterval is how often the secret files are read. They are polled because Kubernetes updates them by
// swapping symlinks, which file notifications miss.
const secretPollInterval = 2 * time.Second

var errSecretRetired = status.New(status.Unauthorized,
	"the secret in secret-file has been retired: put the cluster's current secret there, or a new one on every node")

// secrets keeps the node's keyring in line with its secret files and the catalog; see rotation.Accept.
type secrets struct {
	keyring *peer.Keyring
	// reading serializes reads of the files, so that an older read cannot overwrite a newer one. It is separate from
	// mu so that a hung file system does not block the catalog's watcher.
	reading sync.Mutex

	mu sync.Mutex
	// files is the result of the last successful read, and failure the error of the last read, or "".
	files   rotation.Files
	failure string
}

// RetiredSecrets returns the retired secrets according to the local catalog.
func (c *Cluster) RetiredSecrets() (retired rotation.Retired) {
	c.control.ViewRoot(func(s *catalog.State) {
		entries, _ := s.Access()
		if e := entries.Get(rotation.RetiredEntry); e != nil {
			retired = rotation.DecodeRetired(e.Value)
		}
	})
	return retired
}

// updateKeyring applies the files and the catalog to the keyring. It stops a node that has no secret left.
func (c *Cluster) updateKeyring() {
	s := &c.secrets
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.keyring.Secrets()
	accepted := rotation.Accept(before, s.files, c.RetiredSecrets())
	if s.keyring.Set(accepted); len(accepted) == 0 {
		c.setRejected(errSecretRetired)
	} else if len(accepted) != len(before) {
		c.Log.Info("the accepted cluster secrets have changed", "secrets", len(accepted))
	}
}

// readSecrets reads the secret files, and updates the keyring. A failure leaves the keyring as it is.
func (c *Cluster) readSecrets() {
	if c.cfg.ReadSecrets == nil {
		return
	}
	s := &c.secrets
	s.reading.Lock()
	defer s.reading.Unlock()
	files, err := c.cfg.ReadSecrets()
	s.mu.Lock()
	changed := err == nil && !(slices.Equal(files.Secret, s.files.Secret) && slices.Equal(files.Next, s.files.Next))
	if err == nil {
		s.files, s.failure = files, ""
	} else if text := err.Error(); text != s.failure {
		s.failure = text
		c.Log.Warn("cannot read the cluster secret; keeping the current ones", "err", err)
	}
	s.mu.Unlock()
	if changed {
		c.updateKeyring()
	}
}

func (c *Cluster) pollSecrets() {
	for tasks.Pause(c.Context, secretPollInterval); c.Context.Err() == nil; tasks.Pause(c.Context, secretPollInterval) {
		c.readSecrets()
	}
}

// ReportSecrets reads the secret files, and describes this node's secrets in r. It is a no-op on a nil Cluster.
func (c *Cluster) ReportSecrets(r *quirev1.NodeCredentials) {
	if c == nil {
		return
	}
	c.readSecrets()
	c.updateKeyring() // the catalog may have changed just now
	s := &c.secrets
	s.mu.Lock()
	defer s.mu.Unlock()
	r.SecretFile, r.NextSecretFile, r.SecretError = rotation.Fingerprint(s.files.Secret), rotation.Fingerprint(s.files.Next), s.failure
	accepted := s.keyring.Secrets()
	for _, secret := range accepted {
		r.Accepted = append(r.Accepted, rotation.Fingerprint(secret))
	}
	if len(accepted) > 0 {
		r.Unproven = uint32(c.mesh.Unproven(accepted[len(accepted)-1]))
	}
}
