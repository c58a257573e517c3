package bytemeter

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMeterReportsOnceInEachInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports []int64
		meter := New(2*time.Second, func(done int64) { reports = append(reports, done) })
		for range 5 {
			time.Sleep(time.Second)
			meter.Write(make([]byte, 10))
		}
		if want := []int64{20, 40}; !slices.Equal(reports, want) || meter.Bytes() != 50 {
			t.Errorf("reports = %v of %d bytes, want %v of 50", reports, meter.Bytes(), want)
		}
	})
}
