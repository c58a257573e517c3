// Package dns01 answers ACME DNS-01 challenges, by publishing a TXT record through a DNS provider.
//
// The providers are written against their HTTP APIs, because each needs only three requests. The libdns packages would add
// the AWS SDK to the controller, whose default credential chain also reads the machine's files and metadata service.
package dns01

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	recordTTL      = 60 // seconds; Cloudflare's minimum
	requestTimeout = 15 * time.Second
)

// polling is how to wait for a change to reach all name servers.
var polling = backoff.Policy{Delay: 250 * time.Millisecond, MaxDelay: 4 * time.Second, Timeout: 2 * time.Minute}

// zone is a DNS zone at a provider. Names in this package have no trailing dot.
type zone struct{ name, id string }

// record is one value of a TXT record.
type record struct{ name, value string }

// provider changes TXT records. It must keep the name's other values, because the orders for example.org and
// *.example.org use the same name, possibly at the same time.
type provider interface {
	// lookUpZone returns the ID of the zone with exactly this name, or "" if the provider has none.
	lookUpZone(ctx context.Context, name string) (string, error)
	add(ctx context.Context, z zone, r record) error
	// remove succeeds if the value does not exist.
	remove(ctx context.Context, z zone, r record) error
}

// Solver implements acmez.Solver and acmez.Waiter for an order of one name. Its errors never contain the credentials.
type Solver struct {
	settings api.DNSProvider
	provider provider
	secret   string
	polling  backoff.Policy

	zone       zone // set by Present
	cleanUpErr error
}

// NewSolver validates the settings and the text of the credentials file. It does not contact the provider.
func NewSolver(settings api.DNSProvider, credentials string) (s *Solver, err error) {
	s = &Solver{settings: settings, polling: polling}
	switch settings.Name {
	case api.DNSProviderRFC2136:
		s.provider, s.secret, err = newRFC2136(settings.Server, credentials)
	case api.DNSProviderCloudflare:
		s.provider, s.secret, err = newCloudflare(credentials)
	case api.DNSProviderRoute53:
		s.provider, s.secret, err = newRoute53(credentials)
	default:
		err = fmt.Errorf("unknown provider %.40q: use rfc2136, cloudflare or route53", settings.Name)
	}
	if err != nil {
		return nil, err
	}
	if settings.Server != "" && settings.Name != api.DNSProviderRFC2136 {
		return nil, errors.New("only the provider rfc2136 takes a server")
	}
	for _, server := range settings.NameServers {
		if _, err := serverAddress(server); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func recordOf(challenge acme.Challenge) record {
	return record{challenge.DNS01TXTRecordName(), challenge.DNS01KeyAuthorization()}
}

// Present adds the challenge's record to the most specific zone that the provider has for it.
func (s *Solver) Present(ctx context.Context, challenge acme.Challenge) (err error) {
	r := recordOf(challenge)
	if s.zone, err = s.findZone(ctx, r.name); err == nil {
		err = s.provider.add(ctx, s.zone, r)
	}
	return s.describeFailure("add", r, err)
}

func (s *Solver) findZone(ctx context.Context, name string) (zone, error) {
	for ; name != ""; _, name, _ = strings.Cut(name, ".") {
		if id, err := s.provider.lookUpZone(ctx, name); err != nil {
			return zone{}, fmt.Errorf("look up zone %s: %w", name, err)
		} else if id != "" {
			return zone{name, id}, nil
		}
	}
	return zone{}, errors.New("the provider has no public zone for it, or the credentials do not cover that zone")
}

// Wait returns when all of the zone's name servers have the record. The CA may ask any, and limits failed validations.
func (s *Solver) Wait(ctx context.Context, challenge acme.Challenge) error {
	servers, err := s.nameServers(ctx)
	if err != nil {
		return err
	}
	return backoff.Retry(ctx, s.polling, func() error {
		for ; len(servers) > 0; servers = servers[1:] {
			if err := checkPublished(ctx, servers[0], recordOf(challenge)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *Solver) nameServers(ctx context.Context) ([]string, error) {
	if len(s.settings.NameServers) > 0 {
		return s.settings.NameServers, nil
	}
	records, err := net.DefaultResolver.LookupNS(ctx, dns.Fqdn(s.zone.name))
	if err != nil {
		return nil, fmt.Errorf("find the name servers of %s: %w; list them with mesh cert dns --name-server", s.zone.name, err)
	}
	var servers []string
	for _, ns := range records {
		servers = append(servers, strings.ToLower(strings.TrimSuffix(ns.Host, ".")))
	}
	return servers, nil
}

func checkPublished(ctx context.Context, server string, r record) error {
	response, err := exchange(ctx, &dns.Client{}, server, new(dns.Msg).SetQuestion(dns.Fqdn(r.name), dns.TypeTXT))
	if err != nil {
		return fmt.Errorf("ask name server %s for %s: %w", server, r.name, err)
	}
	published := slices.ContainsFunc(response.Answer, func(rr dns.RR) bool {
		txt, ok := rr.(*dns.TXT)
		return ok && strings.Join(txt.Txt, "") == r.value
	})
	if !published {
		return fmt.Errorf("name server %s does not have the new TXT record %s; check that the domain is delegated to this provider", server, r.name)
	}
	return nil
}

// CleanUp removes the challenge's record, even if the order has timed out.
func (s *Solver) CleanUp(ctx context.Context, challenge acme.Challenge) error {
	if s.zone.id == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	r := recordOf(challenge)
	s.cleanUpErr = s.describeFailure("remove", r, s.provider.remove(ctx, s.zone, r))
	return s.cleanUpErr
}

// CleanUpError returns the result of the last [Solver.CleanUp], which acmez discards.
func (s *Solver) CleanUpError() error { return s.cleanUpErr }

// describeFailure removes the secret, which a provider's response may quote.
func (s *Solver) describeFailure(action string, r record, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %s TXT record %s: %s", s.settings.Name, action, r.name, strings.ReplaceAll(err.Error(), s.secret, "[redacted]"))
}
