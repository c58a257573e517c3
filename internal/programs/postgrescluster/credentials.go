package postgrescluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

const loopback = "127.0.0.1"

// credentials is a PEM file that the controller has issued.
type credentials struct {
	text  []byte
	ca    []byte // the last certificate
	token string
}

func readCredentials(name string) (c credentials, err error) {
	if c.text, err = os.ReadFile(name); err != nil {
		return c, err
	}
	for block, rest := pem.Decode(c.text); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case "CERTIFICATE":
			c.ca = pem.EncodeToMemory(block)
		case clusterstatus.TokenBlock:
			c.token = hex.EncodeToString(block.Bytes)
		}
	}
	if c.ca == nil {
		return c, fmt.Errorf("%s has no certificate; upgrade the controller, which issues this file, and deploy again", name)
	}
	return c, nil
}

// tlsConfig trusts only members. It has a certificate unless the credentials are a proxy's.
func (c credentials) tlsConfig() *tls.Config {
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(c.ca)
	config.ClientCAs = config.RootCAs
	if pair, err := tls.X509KeyPair(c.text, c.text); err == nil {
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}

// client calls the JSON APIs of members, Patroni and etcd.
type client struct {
	http  *http.Client
	token string
}

const (
	requestTimeout  = 4 * time.Second
	maxResponseSize = 1 << 20
)

func (c credentials) newClient() client {
	return client{&http.Client{Transport: &http.Transport{TLSClientConfig: c.tlsConfig()}, Timeout: requestTimeout}, c.token}
}

func hostPort(address string, port int) string { return net.JoinHostPort(address, strconv.Itoa(port)) }

func httpsURL(address string, port int) string { return "https://" + hostPort(address, port) }

// call sends a GET request if in is nil, and otherwise a POST. It decodes the response unless out is nil.
func (c client) call(ctx context.Context, url string, in, out any) error {
	method, body := http.MethodGet, []byte(nil)
	if in != nil {
		method = http.MethodPost
		body, _ = json.Marshal(in) // cannot fail for maps of strings
	}
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set(tokenHeader, c.token)
	response, err := c.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", url, err)
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s: %.200s", method, url, response.Status, text)
	case out == nil:
		return nil
	}
	return json.Unmarshal(text, out)
}
