package relay

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	dnsPort    = 53
	dnsTimeout = 5 * time.Second
	// nextServerAfter is how long to wait for a name server's response before also querying the next server.
	nextServerAfter = time.Second
	maxDNSMessage   = 4096
)

// NamespaceResolvConf returns the resolv.conf content for network namespaces that use the relay. It names the
// relay as the name server, and keeps the machine's search domains and options.
func (r *Relay) NamespaceResolvConf() string {
	_, options := r.readResolvConf()
	return "nameserver " + Address + "\n" + options
}

func (r *Relay) readResolvConf() (servers []netip.AddrPort, options string) {
	text, _ := os.ReadFile(r.ResolvConf) // ignore errors: without the file, the name server defaults to localhost
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			if address, err := netip.ParseAddr(words[1]); err == nil {
				servers = append(servers, netip.AddrPortFrom(address, dnsPort))
			}
		case "search", "domain", "options":
			options += strings.Join(words, " ") + "\n"
		}
	}
	if len(servers) == 0 {
		servers = append(servers, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), dnsPort))
	}
	return servers, options
}

// serveDNS listens in the current namespace and forwards queries to the machine's name servers.
func (r *Relay) serveDNS(ctx context.Context) error {
	at := netip.AddrPortFrom(netip.MustParseAddr(Address), dnsPort)
	socket, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	go r.answerDNSQueries(ctx, socket, r.resolveDNSQuery)
	_, err = r.serveTCP(ctx, at, r.forwardDNSConnection)
	return err
}

// answerDNSQueries responds to each query with the result of resolve, until socket is closed.
func (r *Relay) answerDNSQueries(ctx context.Context, socket *net.UDPConn, resolve func(context.Context, []byte) []byte) {
	var queries errgroup.Group
	queries.SetLimit(maxInFlight)
	buffer := make([]byte, maxDNSMessage)
	for {
		var client netip.AddrPort
		n, err := backoff.Accept(r.Log, func() (n int, err error) {
			n, client, err = socket.ReadFromUDPAddrPort(buffer)
			return n, err
		})
		if err != nil {
			return
		}
		query := slices.Clone(buffer[:n])
		queries.Go(func() error {
			_, _ = socket.WriteToUDPAddrPort(resolve(ctx, query), client) // if the write fails, the DNS client repeats its query
			return nil
		})
	}
}

// resolveDNSQuery forwards a DNS query to the machine's name servers and returns the first response, or SERVFAIL if
// none responds.
func (r *Relay) resolveDNSQuery(ctx context.Context, query []byte) []byte {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	servers, _ := r.readResolvConf()
	responses := make(chan []byte, len(servers))
	for asked, failed := 0, 0; failed < len(servers); {
		if asked < len(servers) {
			server := servers[asked]
			go func() { responses <- queryNameServer(ctx, server, query) }()
			asked++
		}
		select {
		case response := <-responses:
			if response != nil {
				return response
			}
			failed++
		case <-time.After(nextServerAfter):
		}
	}
	return servfailResponse(query)
}

// queryNameServer returns the server's response, or nil.
func queryNameServer(ctx context.Context, server netip.AddrPort, query []byte) []byte {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err := conn.Write(query); err != nil {
		return nil
	}
	response := make([]byte, maxDNSMessage)
	n, err := conn.Read(response)
	if err != nil {
		return nil
	}
	return response[:n]
}

func servfailResponse(query []byte) []byte {
	const headerSize, responseFlag, servfail = 12, 0x80, 2
	if len(query) < headerSize {
		return nil
	}
	return slices.Concat(query[:2], []byte{query[2] | responseFlag, servfail}, query[4:])
}

func (r *Relay) forwardDNSConnection(ctx context.Context, client *net.TCPConn) {
	servers, _ := r.readResolvConf()
	for _, address := range servers {
		if server, err := (&net.Dialer{Timeout: dnsTimeout}).DialTCP(ctx, "tcp", netip.AddrPort{}, address); err == nil {
			splice(ctx, client, server)
			return
		}
	}
}
