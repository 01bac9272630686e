// Package browser tests the dashboard of the real redlatch binary in headless Chromium. With
// the build tag proof, it also builds the manual's site and tests that.
//
// The tests run "chromium" from PATH, or the executable that $CHROMIUM names. To save a screenshot
// of every page, wide and narrow, light and dark:
//
//	go test ./verify/browser -screenshots /tmp/screenshots
//
// docs/dashboard.png is a copy of jobs-wide-light.png, rendered with the Inter font installed.
package browser
