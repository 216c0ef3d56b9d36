# SPDX-License-Identifier: Apache-2.0
"""main.py PORT PORT [DRIVER ...]: see ../doc.go."""

import caches  # noqa: F401
import limiters  # noqa: F401
import locks  # noqa: F401
import messages  # noqa: F401
import scenarios
import sessions  # noqa: F401

scenarios.run()
