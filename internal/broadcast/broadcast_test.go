package broadcast

import "testing"

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestNotifyWakesOnlyEarlierWaiters(t *testing.T) {
	var s Signal
	s.Notify()
	first, second := s.Next(), s.Next()
	if isClosed(first) {
		t.Fatal("an earlier notification has woken a new waiter")
	}
	s.Notify()
	if !isClosed(first) || !isClosed(second) {
		t.Errorf("woken = %t and %t, want both", isClosed(first), isClosed(second))
	}
	if isClosed(s.Next()) {
		t.Error("the next waiter was woken without a notification")
	}
}
