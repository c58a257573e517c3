package engine

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestContainerNameserversAppendsMachineServers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name, text string) string {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	stub := file("stub", "nameserver 127.0.0.53\n")
	link := file("link", "# of the link\nnameserver 10.0.0.1\nnameserver 169.254.20.53\noptions edns0\n")
	got, err := containerNameservers([]string{"169.254.20.53"}, filepath.Join(dir, "none"), stub, link, file("other", "nameserver 10.0.0.2\n"))
	if want := "[169.254.20.53 10.0.0.1]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("name servers = %v, %v; want %s", got, err, want)
	}
	if _, err := containerNameservers([]string{"dns.example"}); err == nil {
		t.Error("a host name was accepted, want an error")
	}
}
