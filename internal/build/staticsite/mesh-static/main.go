// Command mesh-static is the web server in the image of a static site.
package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/build/staticsite"
)

func main() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-static:", err)
		os.Exit(1)
	}
}

func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	handler, err := staticsite.Open("/")
	if err != nil {
		return err
	}
	defer handler.Close()
	server := &http.Server{Addr: ":" + cmp.Or(os.Getenv("PORT"), strconv.Itoa(staticsite.Port)), Handler: handler, ReadHeaderTimeout: time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background()) // the container's stop timeout limits the wait
	}
}
