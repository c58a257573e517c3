package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// serveWeb responds with $V and the request's body. It does not finish requests on SIGTERM, so it must be drained.
// The behaviour is "healthy", "unhealthy", or "brief", which crashes soon after it starts to listen.
func serveWeb(behaviour string) {
	var unhealthy atomic.Bool
	unhealthy.Store(behaviour == "unhealthy")
	if behaviour == "brief" {
		time.AfterFunc(400*time.Millisecond, func() { os.Exit(3) })
	}
	must(http.ListenAndServe(":3000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/break", "/recover":
			unhealthy.Store(r.URL.Path == "/break")
		case "/slow":
			time.Sleep(2 * time.Second) // keeps the request in progress during a switch
		}
		if unhealthy.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintf(w, "%s%s", os.Getenv("V"), body)
	})))
}
