// SPDX-License-Identifier: Apache-2.0

// Package dashboard tests the web dashboard of running services in a real browser.
package dashboard
