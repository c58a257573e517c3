package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/distribution/distribution/v3/configuration"
	"github.com/distribution/distribution/v3/registry/handlers"
	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/distribution/distribution/v3/registry/storage/driver/factory"
	"github.com/sirupsen/logrus"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Config configures a [Server].
type Config struct {
	Dir string // storage directory; created if missing
	// S3, if not nil, replaces Dir with a bucket that several registries can share. Its URL has the form
	// https://HOST/BUCKET[/PREFIX][?region=REGION], User is the access key, and Password is the secret key.
	S3          *schema.Credential
	Certificate []byte // PEM, leaf first
	Key         []byte // PEM-encoded TLS private key
	// Renew, if not nil, reloads the certificate and key for each connection, so that a host can replace
	// their files without restarting the server.
	Renew  func() (certificate, key []byte, err error)
	Public ed25519.PublicKey // verifies token signatures
	Listen []string          // addresses such as "127.0.0.1:5000"; port 0 picks a free port
	Log    *slog.Logger
}

// Server is an OCI registry with file system or S3 storage, TLS and token authentication.
type Server struct {
	app       *handlers.App
	store     *blobStore
	collector *garbageCollector
	http      *http.Server
	listeners []net.Listener
}

// fileThreads limits concurrent file system operations. It is Distribution's default.
const fileThreads = 100

// New opens the storage and the listeners. Call [Server.Serve] to handle requests.
func New(config Config) (*Server, error) {
	if len(config.Public) != ed25519.PublicKeySize {
		return nil, errors.New("start registry: the public key for verifying tokens is missing")
	}
	if len(config.Listen) == 0 {
		return nil, errors.New("start registry: no address to listen on")
	}
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	certificate, err := newCertReloader(config)
	if err != nil {
		return nil, fmt.Errorf("start registry: load TLS certificate: %w", err)
	}
	store, err := openStore(config)
	if err != nil {
		return nil, fmt.Errorf("start registry: %w", err)
	}
	forwardDistributionLogs(config.Log)
	app, err := newDistributionApp(store.driver, uploadSecret(config))
	if err != nil {
		store.close()
		return nil, fmt.Errorf("start registry: %w", err)
	}
	collector := newGarbageCollector(store, config.Log)
	uploads := &uploadCleaner{store: store.driver, next: app, log: config.Log}
	guarded := &authHandler{public: config.Public, revoked: loadRevocations(config), next: uploads, store: store, collector: collector, log: config.Log}
	server := &Server{app: app, store: store, collector: collector, http: &http.Server{
		Handler:           withIdleTimeout(recoverPanics(guarded, config.Log)),
		ReadHeaderTimeout: 30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		ErrorLog:          slog.NewLogLogger(config.Log.Handler(), slog.LevelDebug),
	}}
	// Use HTTP/1.1 only: large blobs transfer faster on separate connections than on HTTP/2 streams.
	tlsConfig := &tls.Config{GetCertificate: certificate.getCertificate, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	for _, address := range config.Listen {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("start registry: %w", err), server.Close())
		}
		server.listeners = append(server.listeners, tls.NewListener(listener, tlsConfig))
	}
	return server, nil
}

func openStore(config Config) (*blobStore, error) {
	if config.S3 != nil {
		bucket, err := openS3(context.Background(), *config.S3)
		if err != nil {
			return nil, err
		}
		store := newBlobStore("", bucket)
		store.shared = &s3Usage{bucket}
		return store, nil
	}
	if config.Dir == "" {
		return nil, errors.New("neither a storage directory nor an S3 bucket is configured")
	}
	if err := os.MkdirAll(config.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create storage directory: %w", err)
	}
	return newBlobStore(config.Dir, newDiskDriver(config.Dir)), nil
}

// uploadSecret returns the key that signs the state in upload URLs. Registries that share a bucket derive the same key, so
// that each can continue the others' uploads. For "", Distribution picks a random one.
func uploadSecret(config Config) string {
	if config.S3 == nil {
		return ""
	}
	return schema.Digest([]byte("mesh-registry-uploads/1\x00" + config.S3.Password))
}

// openedDriver lets Distribution, which only creates storage drivers by name, use one that is already open.
type openedDriver struct{}

func init() { factory.Register("opened", openedDriver{}) }

func (openedDriver) Create(_ context.Context, parameters map[string]any) (driver.StorageDriver, error) {
	return parameters["driver"].(driver.StorageDriver), nil
}

// newDistributionApp creates the Distribution handler. It converts the library's panics to errors.
func newDistributionApp(storage driver.StorageDriver, uploadSecret string) (app *handlers.App, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("open registry storage: %v", problem)
		}
	}()
	config := &configuration.Configuration{
		Storage: configuration.Storage{
			"opened":   {"driver": storage},
			"delete":   {"enabled": true},
			"redirect": {"disable": true},
			"maintenance": {"uploadpurging": map[any]any{
				"enabled": true, "age": "24h", "interval": "6h", "dryrun": false,
			}},
		},
		Catalog: configuration.Catalog{MaxEntries: 1000},
	}
	// Relative upload URLs work with any host name that the client uses.
	config.HTTP.RelativeURLs = true
	config.HTTP.Secret = uploadSecret
	return handlers.NewApp(context.Background(), config), nil
}

// Addresses returns the bound addresses, in the order of Config.Listen.
func (s *Server) Addresses() []string {
	var addresses []string
	for _, listener := range s.listeners {
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

// Serve handles requests until ctx is cancelled, then drains in-flight requests and closes the server.
func (s *Server) Serve(ctx context.Context) error {
	failed := make(chan error, len(s.listeners))
	for _, listener := range s.listeners {
		go func() { failed <- s.http.Serve(listener) }()
	}
	var err error
	select {
	case <-ctx.Done():
		timeout, cancel := context.WithTimeout(context.WithoutCancel(ctx), registry.Drain)
		defer cancel()
		err = s.http.Shutdown(timeout)
	case err = <-failed:
	}
	return errors.Join(err, s.Close())
}

// Close stops the server immediately. It is needed only if [Server.Serve] was never called.
func (s *Server) Close() error {
	err := s.http.Close()
	for _, listener := range s.listeners {
		_ = listener.Close() // already closed if Serve was called
	}
	s.collector.close()
	defer s.store.close()
	return errors.Join(err, s.app.Shutdown())
}

// recoverPanics converts a handler panic to a 500 response, which clients retry.
func recoverPanics(next http.Handler, log *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			problem := recover()
			if problem == nil {
				return
			}
			if problem == http.ErrAbortHandler { //nolint:errorlint // net/http compares the value itself
				panic(problem)
			}
			log.Error("registry panicked", "method", r.Method, "path", r.URL.Path, "error", problem)
			registry.Refuse(w, http.StatusInternalServerError, "UNKNOWN", "internal registry error")
		}()
		next.ServeHTTP(w, r)
	})
}

// forwardDistributionLogs sends Distribution's warnings and errors to log. The library's logger is global, so the most
// recently started server receives them all.
func forwardDistributionLogs(log *slog.Logger) {
	library := logrus.StandardLogger()
	library.SetOutput(io.Discard)
	library.SetLevel(logrus.WarnLevel)
	library.ReplaceHooks(logrus.LevelHooks{})
	library.AddHook(logHook{log})
}

type logHook struct{ log *slog.Logger }

func (logHook) Levels() []logrus.Level { return logrus.AllLevels }

func (h logHook) Fire(entry *logrus.Entry) error {
	// Distribution logs every rejected request as an error. Demote those client errors to debug.
	level := slog.LevelDebug
	if entry.Data["err.code"] == nil && entry.Level <= logrus.ErrorLevel {
		level = slog.LevelError
	}
	h.log.Log(context.Background(), level, entry.Message, "detail", entry.Data["err.detail"], "path", entry.Data["http.request.uri"])
	return nil
}
