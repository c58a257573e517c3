package remote

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// imitateSSH replaces ssh with a script, for a user who has turned host key checking off. e2e/release uses a real server.
func imitateSSH(t *testing.T, script string) *Host {
	dir := t.TempDir()
	text := "#!/bin/sh\nif [ $1 = -G ]; then echo hostname server.test; echo stricthostkeychecking false; exit; fi\n" + script
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	host, err := New(t.Context(), "root@server.test")
	if err != nil {
		t.Fatal(err)
	}
	return host
}

func TestArgumentsReachTheScriptAsText(t *testing.T) {
	host := imitateSSH(t, `printf 'a login message'; for last; do :; done; exec sh -c "$last"`)
	const text = `it's "$HOME" $(echo run) \n *`
	got, err := host.Values(t.Context(), io.Discard, `value first "$1"; value second "$2"`, text, "two\nlines")
	if want := map[string]string{"first": text, "second": "two lines"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("values = %q, %v; want %q", got, err, want)
	}
}

func TestChangedHostKeyIsRefusedWithoutRetries(t *testing.T) {
	host := imitateSSH(t, `case $* in *StrictHostKeyChecking=accept-new*) echo 'Host key verification failed.' >&2; exit 255; esac`)
	if err := host.Run(t.Context(), nil, io.Discard, io.Discard, "true"); !errors.Is(err, ErrConnection) {
		t.Errorf("error = %v, want %v", err, ErrConnection)
	}
	logins := 0
	tunnel := Forwarder{Port: 7405, Connect: func(context.Context) (*Host, error) {
		logins++
		return host, nil
	}}
	for range 2 {
		if _, err := tunnel.Address(t.Context()); err == nil || !strings.Contains(err.Error(), "Host key") || logins != 1 {
			t.Errorf("error = %v after %d logins, want ssh's message after 1", err, logins)
		}
	}
}

func TestCheckDestination(t *testing.T) {
	for destination, want := range map[string]bool{
		"root@203.0.113.5": true, "my-alias": true, "ssh://ada@example.org:2222": true, "root@2001:db8::1": true, "ssh://root@[2001:db8::1]:22": true,
		"": false, "-v": false, "root@-v": false, "root@host:2222": false, "two words": false, "https://example.org": false,
	} {
		if err := CheckDestination(destination); (err == nil) != want {
			t.Errorf("%q: error = %v, want valid: %v", destination, err, want)
		}
	}
}

func TestRefusedLoginShowsTheServersExplanation(t *testing.T) {
	const explanation = `Please login as the user "admin" rather than the user "root".`
	host := imitateSSH(t, "echo '"+explanation+"'; echo; echo mesh-value operator secret; exit 142")
	defer host.Close()
	var log strings.Builder
	if err := host.LogIn(t.Context(), &log, nil); err == nil || log.String() != explanation+"\n" {
		t.Errorf("output = %q with error %v, want only %q", &log, err, explanation)
	}
}

func TestUnsharedLoginsStayBelowTheLimitOfUFW(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var host Host
		start := time.Now()
		for login := range 12 {
			host.command(t.Context(), nil)
			if got, want := time.Since(start), time.Duration(login/5)*loginWindow; got != want {
				t.Errorf("login %d starts after %s, want %s", login, got, want)
			}
		}
	})
}
