package dns01

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"

	"github.com/miekg/dns"

	"github.com/mesh-control/mesh/schema"
)

const maxResponseSize = 1 << 20

// serverAddress returns the host:port of a name server that is given as HOST or HOST:PORT.
func serverAddress(server string) (string, error) {
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		host, port = server, "53"
	}
	_, addressErr := netip.ParseAddr(host)
	validHost := addressErr == nil || schema.CheckHostName(host) == nil
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 || !validHost {
		return "", fmt.Errorf("%.100q is not a name server: use HOST or HOST:PORT, as in ns1.example.org", server)
	}
	return net.JoinHostPort(host, port), nil
}

// exchange uses TCP, which needs no retransmission, and tries each of the server's IPv4 and IPv6 addresses.
func exchange(ctx context.Context, client *dns.Client, server string, request *dns.Msg) (*dns.Msg, error) {
	address, err := serverAddress(server)
	if err != nil {
		return nil, err
	}
	client.Net, client.Timeout = "tcp", requestTimeout
	response, _, err := client.ExchangeContext(ctx, request, address)
	return response, err
}

// send returns the status and body of an HTTP response. It follows no redirect, so the credentials go nowhere else.
func send(request *http.Request) (status int, body []byte, err error) {
	request.Close = true // orders are weeks apart
	client := http.Client{Timeout: requestTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	return response.StatusCode, body, err
}
