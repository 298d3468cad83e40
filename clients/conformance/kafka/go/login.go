package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A login is how a client connects. The zero value uses neither TLS nor SASL.
type login struct {
	tls            *tls.Config
	user, password string
	// Only franz-go uses mechanism and tokenURL.
	mechanism, tokenURL string
}

func loginFromEnv() (login, error) {
	l := login{user: os.Getenv("KAFKA_USER"), password: os.Getenv("KAFKA_PASSWORD")}
	l.mechanism, l.tokenURL = os.Getenv("KAFKA_MECHANISM"), os.Getenv("KAFKA_TOKEN_URL")
	caFile := os.Getenv("KAFKA_CA")
	if caFile == "" {
		return l, nil
	}
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return l, err
	}
	l.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	if !l.tls.RootCAs.AppendCertsFromPEM(ca) {
		return l, fmt.Errorf("%s has no certificate", caFile)
	}
	if file := os.Getenv("KAFKA_CERTIFICATE"); file != "" {
		certificate, err := tls.LoadX509KeyPair(file, file)
		if err != nil {
			return l, err
		}
		l.tls.Certificates = []tls.Certificate{certificate}
	}
	return l, nil
}

func (l login) franzMechanism() sasl.Mechanism {
	switch l.mechanism {
	case "SCRAM-SHA-256":
		return scram.Auth{User: l.user, Pass: l.password}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: l.user, Pass: l.password}.AsSha512Mechanism()
	case "OAUTHBEARER":
		return oauth.Oauth(l.fetchToken)
	}
	return plain.Auth{User: l.user, Pass: l.password}.AsMechanism()
}

func (l login) fetchToken(context.Context) (oauth.Auth, error) {
	resp, err := http.PostForm(l.tokenURL, nil)
	if err != nil {
		return oauth.Auth{}, err
	}
	defer resp.Body.Close()
	var body map[string]string
	err = json.NewDecoder(resp.Body).Decode(&body)
	return oauth.Auth{Token: body["access_token"]}, err
}
