// SPDX-License-Identifier: Apache-2.0

package org.apache.jcs.auxiliary.lateral;

import org.apache.jcs.auxiliary.lateral.behavior.ILateralCacheManager;

/**
 * Replaces the class with which JCS 1.3 repairs its connections. This one never redials, so every outage has the effect
 * that a long one has on Open-Xchange's build.
 */
public class LateralCacheMonitor implements Runnable {
    public LateralCacheMonitor(ILateralCacheManager manager) {}

    public void notifyError() {}

    public void run() {}
}
