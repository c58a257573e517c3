package machines

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const routeRequestTimeout = 10 * time.Second

// checkedRoute is the outcome of a request for a route.
type checkedRoute struct {
	Host    string `json:"host"`
	Path    string `json:"path"`
	Module  string `json:"module"`
	Serves  bool   `json:"serves"`
	Outcome string `json:"outcome"` // the HTTP status, or why there is none
}

// routeVisitor requests routes at an ingress's address, because their DNS records may still lead to a lost machine.
type routeVisitor struct {
	client api.Caller
	log    io.Writer
	// The node and host:port of the ingress. If they are empty, any ingress will do.
	node, address string
}

// visitAll returns an error unless each route serves. It does not request those of stopped modules.
func (v routeVisitor) visitAll(ctx context.Context) ([]checkedRoute, error) {
	deadline := time.Now().Add(apiclient.AnswerTimeout)
	routes, address, err := v.awaitIngress(ctx, deadline)
	var checked []checkedRoute
	var failed []string
	for _, route := range routes {
		result := checkedRoute{Host: route.Host, Path: route.Path, Module: route.Module}
		switch {
		case route.Stopped:
			result.Outcome = "its module is stopped"
		case err != nil:
			result.Outcome = "not requested"
		default:
			result.Outcome, result.Serves = requestUntil(ctx, deadline, address, route)
			if !result.Serves {
				failed = append(failed, route.Host+route.Path)
			}
		}
		fmt.Fprintf(v.log, "  https://%s%s: %s\n", route.Host, route.Path, result.Outcome)
		checked = append(checked, result)
	}
	if len(failed) > 0 {
		return checked, fmt.Errorf("these routes do not serve at %s: %s; check mesh status, and that the firewall opens that port",
			address, shortlist.Join(failed, ", ", 5))
	}
	return checked, err
}

// awaitIngress returns the routes, and the address of an ingress that has them. Any other would respond with its own 404.
func (v routeVisitor) awaitIngress(ctx context.Context, deadline time.Time) (_ []api.Route, address string, _ error) {
	for {
		list, err := api.RouteList.Do(ctx, v.client, api.None{})
		if err != nil || len(list.Routes) == 0 {
			return nil, "", err
		}
		if v.node == "" && len(list.Ingresses) == 0 { // the mesh had none
			return nil, "", nil
		}
		i := slices.IndexFunc(list.Ingresses, func(in api.Ingress) bool { return in.Current && in.Node == cmp.Or(v.node, in.Node) })
		if i >= 0 {
			return list.Routes, cmp.Or(v.address, list.Ingresses[i].PublicAddress, list.Ingresses[i].Address), nil
		}
		if time.Now().After(deadline) || !backoff.Sleep(ctx, time.Second) {
			return list.Routes, "", errors.New("the ingress has not confirmed the routes; see mesh why ingress")
		}
	}
}

// requestUntil repeats a request that fails, because an application may accept connections before it can serve.
func requestUntil(ctx context.Context, deadline time.Time, address string, route api.Route) (outcome string, serves bool) {
	for {
		outcome, serves = requestRoute(ctx, address, route)
		if serves || time.Now().After(deadline) || !backoff.Sleep(ctx, time.Second) {
			return outcome, serves
		}
	}
}

// requestRoute accepts any status below 500: a route may be protected, and an API need not have a home page.
func requestRoute(ctx context.Context, address string, route api.Route) (outcome string, serves bool) {
	transport := &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // nothing secret is sent, and the route's CA may be private
		DisableKeepAlives: true,
	}
	ctx, cancel := context.WithTimeout(ctx, routeRequestTimeout)
	defer cancel()
	host := strings.Replace(route.Host, "*", "www", 1)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+host+route.Path, nil)
	if err != nil {
		return err.Error(), false
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err.Error(), false
	}
	defer response.Body.Close()
	return response.Status, response.StatusCode < http.StatusInternalServerError
}
