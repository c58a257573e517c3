package convert

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeData(dir, text string) error {
	return errors.Join(os.WriteFile(dir+"/a", []byte(text), 0o600), os.WriteFile(dir+"/b", []byte(text), 0o600))
}

// readData returns the content of a directory's version file and its two data files.
func readData(dir string) string {
	var all []string
	for _, name := range []string{"VERSION", "a", "b"} {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		all = append(all, strings.TrimSpace(string(text)))
	}
	return strings.Join(all, " ")
}

const oldData, newData = "1 old old", "2 new new"

func newConverter(t *testing.T) converter {
	c := converter{From: "1", To: "2", out: io.Discard, data: t.TempDir(), versionFile: "VERSION"}
	c.prepareRevert = converter.compareProviderDatabases
	c.convert = func(c converter, _ context.Context, dir string) error {
		defer c.logf("converted")
		return writeData(dir, "new")
	}
	must(t, errors.Join(writeData(c.data, "old"), c.writeVersion(c.data, "1")))
	return c
}

// fatalLog ends the goroutine that writes its nth line.
type fatalLog struct{ n int }

func (l *fatalLog) Write(line []byte) (int, error) {
	if l.n--; l.n == 0 {
		runtime.Goexit()
	}
	return len(line), nil
}

func resumeUntilLine(t *testing.T, c converter, n int) (killed bool) {
	c.out = &fatalLog{n}
	result := make(chan error)
	go func() {
		defer close(result)
		result <- c.resume(t.Context())
	}()
	err, returned := <-result
	must(t, err)
	return !returned
}

func TestResumeLeavesOneVersionAfterAKillAtEachStep(t *testing.T) {
	for target, want := range map[string]struct{ live, retained, in string }{"2": {newData, oldData, "1"}, "1": {oldData, newData, "2-reverted-last"}} {
		for line, killed := 1, true; killed; line++ {
			c := newConverter(t)
			if target == c.From {
				must(t, errors.Join(c.request("first", c.To), c.resume(t.Context())))
			}
			must(t, c.request("last", target))
			killed = resumeUntilLine(t, c, line)
			if got := readData(c.data); got != oldData && got != newData && !strings.HasPrefix(got, noVersion) {
				t.Errorf("to %s, line %d: another image would accept the partial data %q", target, line, got)
			}
			must(t, c.resume(t.Context()))
			status, err := c.status()
			must(t, err)
			if status.Error != "" && readData(c.data) == want.retained {
				must(t, errors.Join(c.request("last", target), c.resume(t.Context())))
			}
			if live, retained := readData(c.data), readData(c.workPath(want.in)); live != want.live || retained != want.retained {
				t.Errorf("to %s, line %d: live = %q, retained = %q, want %+v", target, line, live, retained, want)
			}
		}
	}
}

func TestFailedConversionLeavesTheOldDataAndItsCause(t *testing.T) {
	c, cause := newConverter(t), errors.New("no space left on device")
	c.convert = func(_ converter, _ context.Context, dir string) error {
		return errors.Join(writeData(dir, "partial"), cause)
	}
	must(t, c.request("id", c.To))
	if err := c.resume(t.Context()); !errors.Is(err, cause) {
		t.Errorf("error = %v, want %v", err, cause)
	}
	must(t, c.resume(t.Context()))
	status, err := c.status()
	must(t, err)
	if want := (Status{Version: "1", Request: "id", Target: "2", Error: cause.Error()}); status != want || readData(c.data) != oldData {
		t.Errorf("status = %+v with data %q, want %+v with the old data", status, readData(c.data), want)
	}
}

func TestRequestRefusesWhatCannotSucceed(t *testing.T) {
	for want, request := range map[string]func(converter) error{
		"cannot change data of version 1 to 3": func(c converter) error { return c.request("id", "3") },
		"no longer in":                         func(c converter) error { return errors.Join(c.writeVersion(c.data, "2"), c.request("id", "1")) },
		"an earlier upgrade":                   func(c converter) error { return errors.Join(c.createDirectory(c.workPath("1")), c.request("id", "2")) },
		"no space": func(c converter) error { // with a sparse file
			return errors.Join(os.Truncate(c.data+"/a", 2*files.FreeSpace(c.data)), c.request("id", "2"))
		},
	} {
		if err := request(newConverter(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestOldRequestHasNoEffect(t *testing.T) {
	c, yesterday := newConverter(t), time.Now().AddDate(0, 0, -1)
	must(t, errors.Join(c.request("id", c.To), os.Chtimes(c.workPath(statusFile), yesterday, yesterday), c.resume(t.Context())))
	if got := readData(c.data); got != oldData {
		t.Errorf("data = %q, want %q", got, oldData)
	}
}

func TestRevertRefusesToLoseALaterDatabase(t *testing.T) {
	c := newConverter(t)
	must(t, errors.Join(c.request("first", c.To), c.resume(t.Context())))
	must(t, errors.Join(os.WriteFile(c.data+"/state.json", []byte(`{"owners": {"shop": "shop"}}`), 0o600), c.request("last", c.From)))
	if err := c.resume(t.Context()); err == nil || !strings.Contains(err.Error(), "databases shop") {
		t.Errorf("error = %v, want one that names shop", err)
	}
	must(t, c.resume(t.Context()))
	if live, retained := readData(c.data), readData(c.workPath(c.From)); live != newData || retained != oldData {
		t.Errorf("live = %q, retained = %q, want both unchanged", live, retained)
	}
}
