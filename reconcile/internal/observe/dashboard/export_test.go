package dashboard

import (
	"context"
	"net"
)

func init() { resolver = noSuchHost{} }

type noSuchHost struct{}

func (noSuchHost) LookupHost(_ context.Context, host string) ([]string, error) {
	return nil, &net.DNSError{Name: host, IsNotFound: true}
}

// Route exposes the routing table, so that tests cover new routes without being changed.
type Route struct {
	Pattern string
	Public  bool
}

func Routes() (all []Route) {
	for _, r := range routes() {
		all = append(all, Route{r.pattern, r.public})
	}
	return all
}
