package engineread_test

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mesh-control/mesh/internal/engineread"
)

func TestLogNeverReturnsPodmansErrorAsText(t *testing.T) {
	const failure = `{"cause":"no such process","message":"failed to obtain logs","response":500}` + "\n"
	for name, c := range map[string]struct {
		bodies        []string // the last one repeats
		want, wantErr string
	}{
		"empty":     {bodies: []string{""}},
		"short":     {bodies: []string{"a\n"}, want: "a\n"},
		"transient": {bodies: []string{failure, failure, "words before the end\n"}, want: "words before the end\n"},
		"lasting":   {bodies: []string{failure}, wantErr: "failed to obtain logs"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := 0
				log, err := engineread.Log(t.Context(), func() (io.ReadCloser, error) {
					calls++
					return io.NopCloser(strings.NewReader(c.bodies[min(calls, len(c.bodies))-1])), nil
				})
				if c.wantErr != "" {
					if err == nil || !strings.Contains(err.Error(), c.wantErr) {
						t.Errorf("error = %v, want %q", err, c.wantErr)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				if got, err := io.ReadAll(log); err != nil || string(got) != c.want {
					t.Errorf("log = %q, %v; want %q", got, err, c.want)
				}
			})
		})
	}
}
