package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
)

// domainRow is one of a module's host names.
type domainRow struct {
	Host        string
	URL         string // empty until it is deployed
	Added       bool   // by an operator, rather than by module.json or as the default
	Redirect    string // the target of an added name
	DNS         string
	Certificate certificateState
}

type certificateState struct {
	Source  string
	Expires time.Time
	Order   *api.CertificateOrder
}

func moduleDomainsPage(r *request) (page, error) {
	header, err := r.loadModule("Domains")
	if err != nil {
		return page{}, err
	}
	domains, err := call(r, api.DomainList, api.None{})
	if err != nil {
		return page{}, err
	}
	certificates, err := listIfAllowed(r, api.CertificateList, api.None{})
	if err != nil {
		return page{}, err
	}
	routes, err := callIfAllowed(r, api.RouteList, api.None{})
	if err != nil {
		return page{}, err
	}
	passwords := slices.DeleteFunc(routes.Passwords, func(p api.RoutePassword) bool { return p.Previews || p.Target != header.Module })
	conditions := slices.DeleteFunc(routes.Conditions, func(c api.RouteCondition) bool { return c.Previews || c.Target != header.Module })
	rows, pages, err := paginate(r, domainRows(header, domains.Domains))
	if err != nil {
		return page{}, err
	}
	for i := range rows {
		rows[i].DNS = r.dns.describe(rows[i].Host, domains.Ingresses)
		rows[i].Certificate.complete(rows[i].Host, certificates)
	}
	return page{template: "module_domains", Title: "Domains of " + header.Module, Data: struct {
		moduleHeader
		Rows              []domainRow
		Pager             pager
		Passwords         []api.RoutePassword
		Conditions        []api.RouteCondition
		ProtectionPending bool
	}{header, rows, pages, passwords, conditions, slices.Contains(routes.Pending, header.Module)}}, nil
}

func domainRows(m moduleHeader, stored []api.Domain) (rows []domainRow) {
	row := func(host string) *domainRow {
		i := slices.IndexFunc(rows, func(row domainRow) bool { return row.Host == host })
		if i < 0 {
			i, rows = len(rows), append(rows, domainRow{Host: host})
		}
		return &rows[i]
	}
	for _, route := range m.Routes {
		each := row(route.Host)
		each.URL, each.Certificate.Source = cmp.Or(each.URL, route.URL), route.Certificate
	}
	for _, domain := range stored {
		if domain.Module == m.Module {
			each := row(domain.Host)
			each.Added = !domain.Default
			each.Redirect = domain.Redirect
		}
	}
	return rows
}

func (s *certificateState) complete(host string, all api.CertificateListOut) {
	_, parent, _ := strings.Cut(host, ".")
	covers := func(name string) bool { return name == host || name == "*."+parent }
	for _, c := range all.Certificates {
		if c.Source == s.Source && slices.ContainsFunc(c.Hosts, covers) && c.Expires.After(s.Expires) {
			s.Expires = c.Expires
		}
	}
	if i := slices.IndexFunc(all.Orders, func(o api.CertificateOrder) bool { return covers(o.Host) }); i >= 0 {
		s.Order = &all.Orders[i]
	}
}

// dnsCache looks host names up in the background, so that no page waits for a name server.
type dnsCache struct {
	resolver dnscheck.Resolver
	results  sync.Map // from host name to description
}

// dnsRefreshAfter is how long a result is shown before the next lookup.
const dnsRefreshAfter = 30 * time.Second

func (c *dnsCache) describe(host string, ingresses []string) string {
	result, known := c.results.LoadOrStore(host, "checking")
	if !known {
		go func() {
			c.results.Store(host, dnscheck.Describe(context.Background(), c.resolver, host, ingresses))
			time.AfterFunc(dnsRefreshAfter, func() { c.results.Delete(host) })
		}()
	}
	return result.(string)
}

func domainsPage(r *request) (page, error) {
	domains, err := call(r, api.DomainList, api.None{})
	if err != nil {
		return page{}, err
	}
	list, err := call(r, api.CertificateList, api.None{})
	if err != nil {
		return page{}, err
	}
	certificates, pages, err := paginate(r, list.Certificates)
	return page{template: "domains", Title: "Domains", Data: struct {
		Default, DNS string
		ACME         *api.ACME
		Orders       []api.CertificateOrder
		Certificates []api.Certificate
		Pager        pager
	}{domains.Default, r.dns.describe("any-module."+domains.Default, domains.Ingresses), list.ACME, list.Orders, certificates, pages}}, err
}
