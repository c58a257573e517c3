// Package events groups the controller's record of what has happened.
//
//   - events serves events, and delivers them to webhooks.
//   - history prunes old rows.
package events
