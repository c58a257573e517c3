package restic

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestResticDiesFirstAndYieldsInTheBackground(t *testing.T) {
	own, err := exec.Command("nice").Output()
	if err != nil {
		t.Fatal(err)
	}
	niceness, _ := strconv.Atoi(strings.TrimSpace(string(own)))
	replay(t, `until [ "$(cat /proc/$$/oom_score_adj)" = 1000 ]; do sleep 0.01; done; nice`)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for background, want := range map[bool]int{false: niceness, true: min(niceness+10, 19)} {
		var out strings.Builder
		if err := (Repository{Background: background}).Dump(ctx, "latest", "file", &out); err != nil {
			t.Fatal(err)
		}
		if got := strings.TrimSpace(out.String()); got != strconv.Itoa(want) {
			t.Errorf("niceness with Background=%t = %s, want %d", background, got, want)
		}
	}
}

// The test watches its own process, which transfers nothing else meanwhile.
func TestOnlyAStalledProcessIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancelCause(t.Context())
		defer interrupt(nil)
		go interruptIfStalled(ctx, os.Getpid(), interrupt)
		for range 5 {
			if err := os.WriteFile(os.DevNull, make([]byte, stallBytes), 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(stallTimeout / 2) // on the simulated clock
		}
		if cause := context.Cause(ctx); cause != nil {
			t.Fatalf("a slow process was interrupted: %v", cause)
		}
		time.Sleep(stallTimeout) // on the simulated clock
		if cause := context.Cause(ctx); !errors.Is(cause, ErrStalled) {
			t.Errorf("cause = %v, want %v", cause, ErrStalled)
		}
	})
}
