package redis

import (
	"bufio"
	"context"
	"crypto/subtle"
	"io"
	"net"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	// anyUser is sent by clients that have only a password. Passwords are random, so one identifies its login.
	anyUser = "default"

	loginTimeout = time.Minute
	// unknownLoginGrace is how long a refusal is delayed. After a restart, clients reconnect before the grants have been read.
	unknownLoginGrace = time.Second
)

// handle waits for a client's login, and then connects it to its database's server.
func (s *server) handle(ctx context.Context, client net.Conn) {
	defer client.Close()
	reader := bufio.NewReader(client)
	_ = client.SetDeadline(time.Now().Add(loginTimeout))
	for {
		command, err := readCommand(reader)
		if err != nil {
			return
		}
		if len(command) == 0 {
			continue
		}
		reply := "-NOAUTH Authentication required."
		if len(command) == 2 && strings.EqualFold(command[0], "AUTH") {
			command = []string{"AUTH", anyUser, command[1]}
		}
		if at := indexOfUser(command); at > 0 {
			if l := s.awaitLogin(ctx, command[at], command[at+1]); l != nil {
				command[at] = l.user
				l.forward(client, reader, command, s.keyspaceEvents(l.instance))
				return
			}
			reply = "-WRONGPASS invalid username-password pair or user is disabled."
		}
		if _, err := io.WriteString(client, reply+"\r\n"); err != nil {
			return
		}
	}
}

// indexOfUser returns the position of the user in an AUTH or HELLO command, or else 0. The password follows it.
func indexOfUser(command []string) int {
	switch strings.ToUpper(command[0]) {
	case "AUTH":
		if len(command) == 3 {
			return 1
		}
	case "HELLO": // HELLO VERSION [SETNAME NAME] AUTH USER PASSWORD [SETNAME NAME]
		for i := 2; i+2 < len(command); i += 2 {
			if strings.EqualFold(command[i], "AUTH") {
				return i + 1
			}
		}
	}
	return 0
}

func (s *server) awaitLogin(ctx context.Context, user, password string) *login {
	ctx, cancel := context.WithTimeout(ctx, unknownLoginGrace)
	defer cancel()
	for {
		if l := s.findLogin(user, password); l != nil || !backoff.Sleep(ctx, unknownLoginGrace/10) {
			return l
		}
	}
}

func (s *server) findLogin(user, password string) *login {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.logins {
		if !l.revoked && (user == anyUser || user == l.user) && subtle.ConstantTimeCompare([]byte(password), []byte(l.password)) == 1 {
			return l
		}
	}
	return nil
}

// forward sends the client's login command to the server, and then copies in both directions until the server closes the
// connection or the login is revoked.
func (l *login) forward(client net.Conn, rest io.Reader, command []string, keyspaceEvents string) {
	var backend net.Conn
	err := l.instance.prepareLogin(l.connections, l.user, l.password, keyspaceEvents)
	if err == nil {
		backend, err = l.instance.dial(l.connections)
	}
	if err != nil {
		_, _ = io.WriteString(client, "-LOADING "+err.Error()+"\r\n") // clients retry after this error
		return
	}
	defer backend.Close()
	defer context.AfterFunc(l.connections, func() { backend.Close(); client.Close() })()
	_ = client.SetDeadline(time.Time{})
	go func() {
		if writeCommand(backend, command...) == nil {
			_, _ = io.Copy(backend, rest)
		}
		_ = backend.(*net.UnixConn).CloseWrite()
	}()
	_, _ = io.Copy(client, backend)
}
