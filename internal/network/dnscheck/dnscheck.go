// Package dnscheck reports whether a host name leads to an ingress.
package dnscheck

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/mesh-control/mesh/internal/network/cloudflare"
	"github.com/mesh-control/mesh/internal/shortlist"
)

const timeout = 3 * time.Second

// Resolver is the part of [net.Resolver] that [Describe] needs.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Describe says whether a host name leads to one of the ingresses' addresses, as this machine resolves it.
func Describe(ctx context.Context, resolver Resolver, host string, ingresses []string) string {
	if strings.HasSuffix(host, ".localhost") {
		return "resolves only on the node, but anyone who reaches the ingress can request it"
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addresses, err := resolver.LookupHost(ctx, host)
	wanted := "the node that will run the ingress"
	if len(ingresses) > 0 {
		wanted = shortlist.Join(ingresses, " or ", 3)
	}
	others := slices.DeleteFunc(slices.Clone(addresses), func(address string) bool { return slices.Contains(ingresses, address) })
	switch {
	case err != nil:
		return "does not resolve; point it at " + wanted
	case len(others) == 0:
		return "points at an ingress"
	case len(others) < len(addresses): // Mesh does not know its nodes' IPv6 addresses, which Let's Encrypt tries first
		return "points at an ingress, and also at " + shortlist.Join(others, ", ", 3) + "; certificates can fail unless that leads to an ingress too"
	case slices.ContainsFunc(addresses, cloudflare.Owns):
		return describeCloudflare(host, wanted)
	}
	return "points at " + shortlist.Join(addresses, ", ", 3) + ", which must forward to " + wanted
}

func describeCloudflare(host, wanted string) string {
	text := "points at Cloudflare's proxy, which must forward to " + wanted + "; the ingress needs the setting trusted-proxies=cloudflare"
	if zone, _ := publicsuffix.EffectiveTLDPlusOne(host); zone != "" && strings.Count(strings.TrimSuffix(host, zone), ".") > 1 {
		text += ". Cloudflare's free certificate covers only one level below " + zone
	}
	return text
}
