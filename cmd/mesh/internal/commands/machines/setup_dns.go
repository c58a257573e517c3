package machines

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
)

const lookupTimeout = 3 * time.Second

// staleRecord is a DNS name that does not lead only to the mesh's ingresses.
type staleRecord struct {
	Name   string   `json:"name"`
	Now    []string `json:"now"` // its addresses, as this machine resolves it
	Wanted string   `json:"wanted"`
}

// findStaleRecords checks the routes' host names. A wildcard record of the default domain stands for the names that it resolves.
func findStaleRecords(ctx context.Context, resolver dnscheck.Resolver, routes []checkedRoute, domains api.Domains, address string) []staleRecord {
	unused := fmt.Sprintf("check-%d", time.Now().Unix()) // a new name each time, because resolvers cache
	lookUp := func(name string) []string {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		found, _ := resolver.LookupHost(ctx, strings.Replace(name, "*", unused, 1)) // a name without a record needs one too
		return slices.Sorted(slices.Values(found))
	}
	var ingresses []string
	for _, ingress := range append([]string{address}, domains.Ingresses...) {
		ingresses = append(append(ingresses, ingress), lookUp(ingress)...) // a public address may be a name
	}
	isElsewhere := func(found string) bool { return !slices.Contains(ingresses, found) }
	wildcard := lookUp("*." + domains.Default)
	var stale []staleRecord
	for _, route := range routes {
		if strings.HasSuffix("."+route.Host, ".localhost") {
			continue
		}
		record := staleRecord{Name: route.Host, Now: lookUp(route.Host), Wanted: address}
		if len(record.Now) > 0 && !slices.ContainsFunc(record.Now, isElsewhere) {
			continue
		}
		if len(wildcard) > 0 && strings.HasSuffix(route.Host, "."+domains.Default) && slices.Equal(record.Now, wildcard) {
			record.Name = "*." + domains.Default
		}
		if !slices.ContainsFunc(stale, func(other staleRecord) bool { return other.Name == record.Name }) {
			stale = append(stale, record)
		}
	}
	return stale
}

func printStaleRecords(out io.Writer, records []staleRecord) {
	if len(records) == 0 {
		return
	}
	var rows [][]string
	for _, record := range records {
		rows = append(rows, []string{record.Name, cmp.Or(strings.Join(record.Now, ", "), "-"), record.Wanted})
	}
	fmt.Fprintln(out, "next: change these DNS records, or the origin of the CDN that they lead to")
	cli.PrintTable(out, "", []string{"NAME", "POINTS AT", "CHANGE TO"}, rows)
}
