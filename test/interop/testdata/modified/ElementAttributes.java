// SPDX-License-Identifier: Apache-2.0

package org.apache.jcs.engine;

import java.io.Serializable;
import java.util.ArrayList;
import java.util.concurrent.atomic.*;
import org.apache.jcs.engine.behavior.IElementAttributes;
import org.apache.jcs.engine.control.event.behavior.IElementEventHandler;

/** Replaces the class of JCS 1.3 with one that has the serialized form of Open-Xchange's build. It has no event handlers. */
public class ElementAttributes implements IElementAttributes, Serializable {
    private static final long serialVersionUID = 7814990748035017441L;

    final AtomicBoolean IS_ETERNAL = yes(), IS_LATERAL = yes(), IS_REMOTE = yes(), IS_SPOOL = yes();
    final AtomicLong createTime = now(), lastAccessTime = now();
    final AtomicLong maxLifeSeconds = new AtomicLong(-1), maxIdleTimeSeconds = new AtomicLong(-1), version = new AtomicLong();
    final AtomicInteger size = new AtomicInteger();

    private static AtomicBoolean yes() { return new AtomicBoolean(true); }
    private static AtomicLong now() { return new AtomicLong(System.currentTimeMillis()); }

    public IElementAttributes copy() {
        ElementAttributes c = new ElementAttributes();
        c.setIsEternal(getIsEternal());
        c.setIsLateral(getIsLateral());
        c.setMaxLifeSeconds(getMaxLifeSeconds());
        c.setIdleTime(getIdleTime());
        return c;
    }

    public boolean getIsEternal() { return IS_ETERNAL.get(); }
    public void setIsEternal(boolean v) { IS_ETERNAL.set(v); }
    public boolean getIsLateral() { return IS_LATERAL.get(); }
    public void setIsLateral(boolean v) { IS_LATERAL.set(v); }
    public boolean getIsRemote() { return IS_REMOTE.get(); }
    public void setIsRemote(boolean v) { IS_REMOTE.set(v); }
    public boolean getIsSpool() { return IS_SPOOL.get(); }
    public void setIsSpool(boolean v) { IS_SPOOL.set(v); }
    public long getMaxLifeSeconds() { return maxLifeSeconds.get(); }
    public void setMaxLifeSeconds(long v) { maxLifeSeconds.set(v); }
    public long getIdleTime() { return maxIdleTimeSeconds.get(); }
    public void setIdleTime(long v) { maxIdleTimeSeconds.set(v); }
    public long getVersion() { return version.get(); }
    public void setVersion(long v) { version.set(v); }
    public int getSize() { return size.get(); }
    public void setSize(int v) { size.set(v); }
    public long getCreateTime() { return createTime.get(); }
    public long getLastAccessTime() { return lastAccessTime.get(); }
    public void setLastAccessTimeNow() { lastAccessTime.set(System.currentTimeMillis()); }
    public long getTimeToLiveSeconds() { return getMaxLifeSeconds() - (System.currentTimeMillis() - getCreateTime()) / 1000; }
    public ArrayList getElementEventHandlers() { return null; }
    public void addElementEventHandler(IElementEventHandler h) {}
    public void addElementEventHandlers(ArrayList h) {}
}
