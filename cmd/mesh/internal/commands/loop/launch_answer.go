package loop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// awaitAnswer returns a deployed module's URL once a request through an ingress has been answered. It returns "" for a module
// without a route.
func awaitAnswer(ctx context.Context, a *cli.App, client *apiclient.Client, module *schema.Module) (string, error) {
	probe, err := apiclient.NewProbe(ctx, client, module.Name, apiclient.ExpectedURL(ctx, client, module), true)
	if err != nil {
		return "", err
	}
	if probe == nil {
		return "", nil
	}
	defer probe.Close()
	ctx, cancel := context.WithTimeout(ctx, apiclient.AnswerTimeout)
	defer cancel()
	var failure error
	for attempt := 0; ; attempt++ {
		if err = probe.Request(ctx); err == nil {
			explainAccess(ctx, a, probe.Route, probe.Ingresses)
			return probe.URL, nil
		}
		if failure == nil {
			fmt.Fprintf(a.Stderr, "waiting for an answer: %v\n", err)
		}
		if ctx.Err() == nil || failure == nil {
			failure = err
		}
		if !backoff.Sleep(ctx, backoff.Exponential(100*time.Millisecond, 2*time.Second, attempt)) {
			return "", notServingError(module.Name, failure)
		}
	}
}

// notServingError suspects the path to the ingress only if the request got no response.
func notServingError(module string, failure error) *cli.ExitError {
	routes := "mesh route ls shows the ingresses"
	if errors.As(failure, new(*url.Error)) {
		routes += ", which this machine must be able to reach"
	}
	return &cli.ExitError{
		Code: cli.ExitPartly, Message: fmt.Sprintf("%s is deployed, but does not serve: %v", module, failure),
		Hints: []string{"mesh logs " + module + " shows its output", routes},
	}
}

// explainAccess prints what a browser still needs in order to open a route.
func explainAccess(ctx context.Context, a *cli.App, route api.Route, ingresses []api.Ingress) {
	var addresses []string
	for _, ingress := range ingresses {
		address, _, _ := net.SplitHostPort(cmp.Or(ingress.PublicAddress, ingress.Address))
		addresses = append(addresses, address)
	}
	if dns := dnscheck.Describe(ctx, net.DefaultResolver, route.Host, addresses); strings.HasSuffix(route.Host, ".localhost") {
		fmt.Fprintf(a.Stderr, "note: %s %s; mesh domain default DOMAIN gives modules DNS names\n", route.Host, dns)
	} else {
		fmt.Fprintf(a.Stderr, "note: %s %s\n", route.Host, dns)
	}
	if route.Protected {
		fmt.Fprintln(a.Stderr, "note: the route has a password, so only the ingress has answered")
	} else if route.Restricted || route.Auth != "" {
		fmt.Fprintln(a.Stderr, "note: the route is protected, so the application itself may not have answered")
	}
	if route.Certificate == api.CertificateFromMesh {
		fmt.Fprintln(a.Stderr, "note: its certificate is from the mesh's own CA, which mesh cert ca prints; mesh cert acme gets ones that browsers trust")
	}
}
