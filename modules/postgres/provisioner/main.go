package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"
)

type options struct {
	host, user, passwordFile, socket, grants string
	tls, tlsFile, data                       string
	port                                     int
	interval                                 time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var o options
	flag.StringVar(&o.host, "host", "127.0.0.1", "PostgreSQL host")
	flag.IntVar(&o.port, "port", 5432, "PostgreSQL port")
	flag.StringVar(&o.user, "user", "postgres", "name of the superuser")
	flag.StringVar(&o.passwordFile, "password-file", "", "file with the superuser's password")
	flag.StringVar(&o.socket, "socket", "", "path of the server's Unix socket, used to reset the superuser's password to match --password-file")
	flag.StringVar(&o.grants, "grants", "", "directory in which Mesh writes a grant file (role, password and database) for each consuming module")
	flag.StringVar(&o.tls, "tls", tlsOff, "TLS on the server: off, on or required")
	flag.StringVar(&o.tlsFile, "tls-file", "", "PEM file with the server's certificate chain and key")
	flag.StringVar(&o.data, "data", "", "the server's data directory, in which --tls is applied")
	flag.DurationVar(&o.interval, "interval", 2*time.Second, "how often to reconcile PostgreSQL's roles and databases with the grant files")
	flag.Parse()
	if o.passwordFile == "" || o.grants == "" || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "provisioner: --password-file and --grants are required, and positional arguments are not allowed")
		os.Exit(2)
	}
	if o.tls != tlsOff && ((o.tls != tlsOn && o.tls != tlsRequired) || o.tlsFile == "" || o.data == "") {
		fmt.Fprintln(os.Stderr, "provisioner: --tls must be off, on or required, and the last two need --tls-file and --data")
		os.Exit(2)
	}
	reconcileLoop(ctx, o, slog.New(slog.NewJSONHandler(os.Stderr, nil)))
}

// reconcileLoop applies the grants to PostgreSQL periodically and whenever the grants directory changes,
// until ctx is done. It logs a result only if it differs from the previous one.
func reconcileLoop(ctx context.Context, o options, log *slog.Logger) {
	lastLogged := "nothing yet"
	var last appliedState
	for {
		seen := directoryModTime(o.grants)
		err := reconcileGrants(ctx, o, &last, log)
		if ctx.Err() != nil {
			return
		}
		text := ""
		if err != nil {
			text = err.Error()
		}
		if text != lastLogged {
			if lastLogged = text; err != nil {
				log.Warn("failed to apply some grants", "error", text)
			} else {
				log.Info("all grants applied")
			}
		}
		deadline := time.Now().Add(o.interval)
		if errors.As(err, new(connectError)) { // the server may be starting, and consumers wait for their logins
			deadline = time.Now().Add(min(o.interval, reconnectInterval))
		}
		for time.Now().Before(deadline) && directoryModTime(o.grants).Equal(seen) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(min(pollInterval, o.interval)):
			}
		}
	}
}

// pollInterval is how often the grants directory is checked. It is short because a new module may already be
// waiting to connect. The module cannot connect until the provisioner has read its grant and created its
// PostgreSQL role.
const pollInterval = 100 * time.Millisecond

const reconnectInterval = 300 * time.Millisecond

// directoryModTime returns when a file was last added to or removed from a directory. Updating a grant file
// also changes this time, because the update renames a new file over the old one.
func directoryModTime(directory string) time.Time {
	info, err := os.Stat(directory)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
