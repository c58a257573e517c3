package redis

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/programs/provider"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// server implements [provider.Server] with an instance for each database.
type server struct {
	data, address string
	maxMemory     int
	log           *slog.Logger

	mu        sync.Mutex
	logins    map[string]*login    // by user
	instances map[string]*instance // by database
	stopped   bool
}

type login struct {
	user, password string
	keyspaceEvents string
	instance       *instance
	revoked        bool // guarded by server.mu
	connections    context.Context
	disconnect     context.CancelFunc
}

func newServer(data string, flags *flag.FlagSet, log *slog.Logger) provider.Server {
	s := &server{data: data, log: log, logins: map[string]*login{}, instances: map[string]*instance{}}
	flags.StringVar(&s.address, "listen", ":6479", "address for clients")
	flags.IntVar(&s.maxMemory, "max-memory", 0, "MiB of data at which a database refuses writes; 0 is unlimited")
	return s
}

func (s *server) Serve(ctx context.Context) error {
	defer s.stopInstances()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", s.address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	for {
		conn, err := listener.Accept()
		if err == nil {
			go s.handle(ctx, conn)
		} else if !backoff.Sleep(ctx, restartDelay) { // the process may be out of file descriptors
			return nil
		}
	}
}

// Check tests only this program's own listener. A damaged database must not fail the deploy of the restore that repairs it.
func (s *server) Check(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err = conn.Write([]byte("PING\r\n")); err == nil {
		_, err = conn.Read(make([]byte, 1)) // the request for a password
	}
	return err
}

func (s *server) stopInstances() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	var stopping sync.WaitGroup
	for _, i := range s.instances {
		stopping.Go(i.stop)
	}
	stopping.Wait()
}

// Databases also starts their servers, so that a database without a login can be dumped.
func (s *server) Databases(context.Context) ([]string, error) {
	names, err := listDatabases(s.data)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, err := s.ensureInstance(name); err != nil {
			s.log.Error("failed to start the server", "database", name, "error", err)
		}
	}
	return names, nil
}

func (s *server) ensureInstance(name string) (*instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil, errors.New("the provider is stopping")
	}
	if s.instances[name] == nil {
		d, err := openDatabase(s.data, name)
		if err != nil {
			return nil, err
		}
		s.instances[name] = startInstance(d, s.maxMemory, s.log)
	}
	return s.instances[name], nil
}

func (s *server) CreateDatabase(_ context.Context, name string) error {
	return createDatabase(s.data, name)
}

func (s *server) DropDatabase(_ context.Context, name string, _ []string) error {
	s.mu.Lock()
	i := s.instances[name]
	delete(s.instances, name)
	s.mu.Unlock()
	if i != nil {
		i.stop()
		if err := os.RemoveAll(filepath.Dir(i.socket())); err != nil {
			return err
		}
	}
	d := database{data: s.data, name: name}
	if err := os.RemoveAll(d.path("identity.json")); err != nil { // first, so that a part of the data is never served
		return err
	}
	return os.RemoveAll(d.path(""))
}

func (s *server) Enable(ctx context.Context, g grants.Grant) error {
	i, err := s.ensureInstance(g.Database)
	if err != nil || !s.setLogin(i, g) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := i.awaitSocket(ctx); err != nil {
		// An error would withhold the receipt, and so fail every deploy of the provider, including that of the restore that repairs it.
		s.log.Error("the server has not started", "database", g.Database, "error", err)
	}
	return nil
}

func (s *server) setLogin(i *instance, g grants.Grant) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.logins[g.User]
	if old != nil && !old.revoked && old.password == g.Password && old.instance == i {
		return false
	}
	if old != nil {
		old.disconnect()
	}
	l := &login{user: g.User, password: g.Password, keyspaceEvents: g.Wishes["keyspace-events"], instance: i}
	l.connections, l.disconnect = context.WithCancel(context.Background())
	s.logins[g.User] = l
	return true
}

func (s *server) Revoke(_ context.Context, user string, disconnect bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logins[user]; l != nil {
		if l.revoked = true; disconnect {
			l.disconnect()
			delete(s.logins, user)
		}
	}
	return nil
}

// keyspaceEvents returns the flags that any login of an instance asks for. Modules that share a database may ask for different ones.
func (s *server) keyspaceEvents(i *instance) (flags string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.logins {
		if l.instance == i && !l.revoked {
			flags += l.keyspaceEvents
		}
	}
	return flags
}
