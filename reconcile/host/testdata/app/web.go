package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// serveWeb responds with $V and the request's body. It does not finish requests on SIGTERM, so it must be drained.
// The behaviour is "healthy", "unhealthy", "brief", which crashes soon after it starts to listen, or "one-network".
func serveWeb(behaviour string) {
	var unhealthy atomic.Bool
	unhealthy.Store(behaviour == "unhealthy")
	if behaviour == "brief" {
		time.AfterFunc(400*time.Millisecond, func() { os.Exit(3) })
	}
	host := ""
	if behaviour == "one-network" {
		host = nextAddress()
	}
	must(http.ListenAndServe(host+":3000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/break", "/recover":
			unhealthy.Store(r.URL.Path == "/break")
		case "/crash":
			time.AfterFunc(100*time.Millisecond, func() { os.Exit(3) })
		case "/slow":
			time.Sleep(2 * time.Second) // keeps the request in progress during a switch
		}
		if unhealthy.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintf(w, "%s%s", os.Getenv("V"), body)
	})))
}

// nextAddress returns another of the container's addresses at each start. The length of $V selects the first.
func nextAddress() string {
	all, err := net.InterfaceAddrs()
	must(err)
	var addresses []string
	for _, address := range all {
		if ip := address.(*net.IPNet).IP; ip.To4() != nil && !ip.IsLoopback() {
			addresses = append(addresses, ip.String())
		}
	}
	slices.Sort(addresses)
	starts, _ := os.ReadFile("/starts")
	must(os.WriteFile("/starts", append(starts, '.'), 0o644))
	return addresses[(len(os.Getenv("V"))+len(starts))%len(addresses)]
}
