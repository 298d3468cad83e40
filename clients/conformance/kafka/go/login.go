package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// A login is how a client connects. The zero value uses neither TLS nor SASL.
type login struct {
	tls            *tls.Config
	user, password string
}

func loginFromEnv() (login, error) {
	l := login{user: os.Getenv("KAFKA_USER"), password: os.Getenv("KAFKA_PASSWORD")}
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
