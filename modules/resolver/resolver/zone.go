package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"

	"github.com/miekg/dns"
)

// domain is the DNS domain of all node names.
const domain = "mesh."

// ttl is the TTL of responses in seconds. It is short because a push may change any address.
const ttl = 5

// zone is a DNS handler that resolves node names and forwards all other queries.
type zone struct {
	// forward sends a query to the upstream name servers. network is "udp" or "tcp".
	forward func(query *dns.Msg, network string) (*dns.Msg, error)

	mu    sync.Mutex
	nodes map[string]net.IP
}

// loadNodes replaces the DNS records with those from the JSON node list (${module.nodes}). It prefers the
// nodes' private addresses if the local node is on the private network. Nodes with invalid addresses are
// reported in the error, and the others are still loaded.
func (z *zone) loadNodes(text []byte, localNode string) error {
	var list []struct{ Node, Address, Private string }
	if err := json.Unmarshal(text, &list); err != nil {
		return fmt.Errorf("parse node list: %w", err)
	}
	private := false
	for _, n := range list {
		private = private || (n.Node == localNode && n.Private != "")
	}
	nodes, problems := map[string]net.IP{}, []error{}
	for _, n := range list {
		address := n.Address
		if private {
			address = cmp.Or(n.Private, n.Address)
		}
		ip := net.ParseIP(address)
		if ip == nil {
			problems = append(problems, fmt.Errorf("skipping node %s: %q is not an IP address", n.Node, address))
			continue
		}
		nodes[n.Node] = ip
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	z.nodes = nodes
	return errors.Join(problems...)
}

func (z *zone) nodeAddresses() map[string]net.IP {
	z.mu.Lock()
	defer z.mu.Unlock()
	return maps.Clone(z.nodes)
}

// ServeDNS implements [dns.Handler].
func (z *zone) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	var response *dns.Msg
	if len(query.Question) == 1 && dns.IsSubDomain(domain, query.Question[0].Name) {
		response = z.resolveMeshName(query)
	} else {
		var err error
		if response, err = z.forward(query, w.LocalAddr().Network()); err != nil {
			response = new(dns.Msg).SetRcode(query, dns.RcodeServerFailure)
		}
	}
	_ = w.WriteMsg(response)
}

// resolveMeshName responds authoritatively to a query in the mesh domain. Such queries are never forwarded.
func (z *zone) resolveMeshName(query *dns.Msg) *dns.Msg {
	response := new(dns.Msg).SetReply(query)
	response.Authoritative, response.RecursionAvailable = true, true
	question := query.Question[0]
	labels := dns.SplitDomainName(strings.ToLower(question.Name))
	if len(labels) < 2 {
		return response // the bare domain "mesh." has no address
	}
	ip, known := z.nodeAddresses()[labels[len(labels)-2]]
	if !known {
		response.Rcode = dns.RcodeNameError
		return response
	}
	header := dns.RR_Header{Name: question.Name, Rrtype: question.Qtype, Class: dns.ClassINET, Ttl: ttl}
	ipv4 := ip.To4()
	switch {
	case question.Qtype == dns.TypeA && ipv4 != nil:
		response.Answer = []dns.RR{&dns.A{Hdr: header, A: ipv4}}
	case question.Qtype == dns.TypeAAAA && ipv4 == nil:
		response.Answer = []dns.RR{&dns.AAAA{Hdr: header, AAAA: ip}}
	}
	return response
}

// newForwarder returns a function that forwards a query to the name servers in a resolv.conf file, trying
// them in order and skipping ownAddress. It rereads the file for each query.
func newForwarder(file, ownAddress string) func(*dns.Msg, string) (*dns.Msg, error) {
	return func(query *dns.Msg, network string) (*dns.Msg, error) {
		config, err := dns.ClientConfigFromFile(file)
		if err != nil {
			return nil, err
		}
		client := &dns.Client{Net: network, UDPSize: dns.MaxMsgSize}
		err = fmt.Errorf("%s lists no upstream name server", file)
		for _, server := range config.Servers {
			if server == ownAddress {
				continue
			}
			var response *dns.Msg
			if response, _, err = client.Exchange(query, net.JoinHostPort(server, config.Port)); err == nil {
				return response, nil
			}
		}
		return nil, err
	}
}
