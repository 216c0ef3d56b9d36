// SPDX-License-Identifier: Apache-2.0
// node main.js PORT PORT [DRIVER ...]: see ../doc.go.

require('./caches')
require('./limiters')
require('./locks')
require('./messages')
require('./sessions')
require('./scenarios').run()
