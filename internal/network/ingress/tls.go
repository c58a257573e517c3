package ingress

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func (s *Server) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		CipherSuites: []uint16{ // for TLS 1.2: those that HTTP/2 permits
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if hello.ServerName == "" {
				return fallbackCertificate()
			}
			return s.inputs.current.Load().certificates.lookup(hello.ServerName)
		},
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if conn, ok := hello.Conn.(*recordingConn); ok {
				if recorded := conn.stopRecording(); hello.ServerName == control.ControllerName {
					s.passToController(conn.Conn, recorded)
					return nil, errPassedThrough
				}
			}
			if hello.ServerName == control.PeerName {
				return s.inputs.current.Load().peers.tls, nil
			}
			return nil, nil
		},
	}
}

// fallbackCertificate is for load balancers that send no server name and verify nothing. It is self-signed, so that it
// reveals no host name to a client that knows only the address.
var fallbackCertificate = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the fallback certificate's key: %w", err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Mesh ingress fallback"}, NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(10, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the fallback certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
})

// certificates maps host names to functions that parse a certificate on first use. A reload is therefore cheap, and a
// damaged certificate affects only its own hosts.
type certificates map[string]func() (*tls.Certificate, error)

func indexCertificates(list []control.Certificate, log *slog.Logger) certificates {
	index := make(certificates, len(list))
	for _, c := range list {
		parse := sync.OnceValues(func() (*tls.Certificate, error) {
			pair, err := tls.X509KeyPair([]byte(c.Chain), []byte(c.Key))
			if err != nil {
				log.Error("failed to load a certificate", "hosts", c.Hosts, "error", err)
				return nil, err
			}
			pair.Leaf = nil // large, and not needed for handshakes
			return &pair, nil
		})
		for _, host := range c.Hosts {
			index[strings.ToLower(host)] = parse
		}
	}
	return index
}

// lookup returns nil for an unknown host, which crypto/tls reports to the client as "unrecognized name".
func (c certificates) lookup(host string) (*tls.Certificate, error) {
	host = strings.ToLower(host)
	if parse := c[host]; parse != nil {
		return parse()
	}
	_, parent, _ := strings.Cut(host, ".")
	if parse := c["*."+parent]; parse != nil {
		return parse()
	}
	return nil, nil
}

// isPeer reports whether the client is an ingress. The name matters, because the CA also issues other certificates.
func isPeer(state tls.ConnectionState) bool {
	return len(state.VerifiedChains) > 0 && state.VerifiedChains[0][0].VerifyHostname(control.PeerName) == nil
}
