package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestConfirmCanBeInterrupted(t *testing.T) {
	t.Parallel()
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("pseudo-terminals are unavailable: ", err)
	}
	defer terminal.Close()
	defer func() { _, _ = terminal.WriteString("n\n") }() // answer the prompt, so that the goroutine reading the terminal exits
	ctx, interrupt := context.WithCancel(t.Context())
	promptReader, promptWriter := io.Pipe()
	go func() {
		_, _ = promptReader.Read(make([]byte, 100))
		interrupt()
	}()
	a := &App{Stdin: terminal, Stderr: promptWriter, Timeout: time.Minute}
	if err := a.Confirm(ctx, "push this?"); !errors.Is(err, context.Canceled) {
		t.Errorf("confirm = %v, want context.Canceled", err)
	}
}

func TestConfirmAcceptsYAndYes(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]bool{"y\n": true, "yes\n": true, "YES\r\n": true, "\n": false, "no\n": false, "yet\n": false} {
		if got := IsYes(answer); got != want {
			t.Errorf("isYes(%q) = %t, want %t", answer, got, want)
		}
	}
}
