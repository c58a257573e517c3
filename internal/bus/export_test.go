package bus

// PublishingChannels counts the channels that the pool would reuse. No Publish may be in progress.
func (c *Conn) PublishingChannels() (count int) {
	c.publishing.mu.Lock()
	defer c.publishing.mu.Unlock()
	for i := range c.publishing.current.publishers.slots {
		if c.publishing.current.publishers.slots[i].publisher != nil {
			count++
		}
	}
	return count
}
