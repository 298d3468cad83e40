package tlsconf

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Stage is the progress of replacing a cluster's CA.
type Stage string

// The stages, in order. The last is followed by Stable with the new CA.
const (
	Stable Stage = "stable"
	// Started means that a successor exists. Only clients that name its pin get its certificates.
	Started Stage = "started"
	// Switched means that only clients that name the old pin get certificates from the old CA.
	Switched Stage = "switched"
)

// Authorities is a cluster's CA and, while that is being replaced, its successor. The zero value has no CA.
type Authorities struct {
	Current, Next *Authority
	// Switched is set once Next is the default issuer.
	Switched bool
}

// Stage returns the progress of the replacement.
func (a Authorities) Stage() Stage {
	switch {
	case a.Next == nil:
		return Stable
	case a.Switched:
		return Switched
	}
	return Started
}

// Issuer returns the CA that signs by default, and whose pin belongs in new URLs.
func (a Authorities) Issuer() *Authority {
	if a.Switched {
		return a.Next
	}
	return a.Current
}

// Standby returns the CA that is valid but is not the Issuer, or nil.
func (a Authorities) Standby() *Authority {
	if a.Switched {
		return a.Current
	}
	return a.Next
}

// All returns the valid CAs, the Issuer first.
func (a Authorities) All() []*Authority {
	return slices.DeleteFunc([]*Authority{a.Issuer(), a.Standby()}, func(one *Authority) bool { return one == nil })
}

// Has reports whether pin belongs to a valid CA.
func (a Authorities) Has(pin string) bool {
	return slices.ContainsFunc(a.All(), func(one *Authority) bool { return one.Pin() == pin })
}

// ID returns a text that differs for different CAs or stages.
func (a Authorities) ID() string {
	id := string(a.Stage())
	for _, one := range a.All() {
		id += " " + one.Pin()
	}
	return id
}

// Bundle returns, in PEM format, the certificates that a client's CA file should have at this stage.
func (a Authorities) Bundle() []byte {
	if a.Stage() == Started {
		return append(a.Current.Certificate(), a.Next.Certificate()...)
	}
	return a.Issuer().Certificate()
}

const (
	// blockSuccessor is the type of the PEM block that holds the encoding of Authorities.Next.
	blockSuccessor = "QUIRE NEXT AUTHORITY"
	stageHeader    = "Stage"
)

// Encode returns the CAs with their private keys. The result starts with the encoding of Current, which is all that
// [DecodeAuthority] reads, so an older version can restore a backup that has it.
func (a Authorities) Encode() ([]byte, error) {
	current, err := a.Current.Encode()
	if err != nil || a.Next == nil {
		return current, err
	}
	next, err := a.Next.Encode()
	block := &pem.Block{Type: blockSuccessor, Headers: map[string]string{stageHeader: string(a.Stage())}, Bytes: next}
	return append(current, pem.EncodeToMemory(block)...), err
}

// DecodeAuthorities parses the output of [Authorities.Encode].
func DecodeAuthorities(b []byte) (a Authorities, err error) {
	if a.Current, err = DecodeAuthority(b); err != nil {
		return Authorities{}, err
	}
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != blockSuccessor {
			continue
		}
		if a.Next, err = DecodeAuthority(block.Bytes); err != nil {
			return Authorities{}, err
		}
		a.Switched = block.Headers[stageHeader] == string(Switched)
	}
	return a, nil
}

// Check returns an error unless clients would accept the certificates that a issues at the given time.
func (a *Authority) Check(now time.Time) error {
	if !a.cert.IsCA || !bytes.Equal(a.cert.RawIssuer, a.cert.RawSubject) {
		return errors.New("the certificate is not that of a self-signed CA")
	}
	leaf, _, err := a.issue([]string{"localhost"}, now)
	if err == nil {
		err = verify([]*x509.Certificate{leaf, a.cert}, a.Pin(), now)
	}
	return err
}

// bridge returns the certificates that link a leaf of Next to Current, for clients that still trust only Current. The
// reverse link would also spare clients a second pin, but would make those with the new pin trust a leaked key.
//
// The first certificate is that of Next, signed by Current. The second is that of Current without its limit on the
// length of chains. It has the same key, and therefore the same pin.
func (a Authorities) bridge() (chain [][]byte, err error) {
	for _, subject := range []*x509.Certificate{a.Next.cert, a.Current.cert} {
		template := *subject
		template.SerialNumber, template.SignatureAlgorithm = serial(), x509.UnknownSignatureAlgorithm
		template.MaxPathLen, template.MaxPathLenZero = -1, false
		template.AuthorityKeyId = a.Current.cert.SubjectKeyId // all CAs have the same name
		der, err := x509.CreateCertificate(rand.Reader, &template, a.Current.cert, subject.PublicKey, a.Current.key)
		if err != nil {
			return nil, fmt.Errorf("sign the new CA with the old one: %w", err)
		}
		chain = append(chain, der)
	}
	return chain, nil
}
