package main

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openTerminal opens a pseudo-terminal. Output written to tty can be read from screen.
func openTerminal(t *testing.T) (tty, screen *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { screen.Close() })
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err = os.OpenFile("/dev/pts/"+strconv.Itoa(number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tty.Close() })
	return tty, screen
}

// Untrusted text must not be able to control the user's terminal.
func TestTerminalOutputIsSanitized(t *testing.T) {
	t.Parallel()
	tty, screen := openTerminal(t)
	const hostile = "\x1b]0;title\x07\x1b[2Aup\rover\x1b[31mred\x1b[0m \u009b1mc1 \u202eback"
	code := run(t.Context(), []string{"status", "-o", hostile}, nil, tty, tty, func(string) string { return "" })
	if code != exitUsage {
		t.Errorf("exit code = %d, want %d", code, exitUsage)
	}
	text := make([]byte, 4096)
	n, err := screen.Read(text)
	if err != nil {
		t.Fatal(err)
	}
	shown := string(text[:n])
	if strings.ContainsAny(strings.ReplaceAll(shown, "\r\n", "\n"), "\x07\r\u009b\u202e") ||
		strings.Contains(shown, "\x1b]") || strings.Contains(shown, "\x1b[2A") {
		t.Errorf("terminal output = %q, want no control sequences", shown)
	}
}
