<?php
// SPDX-License-Identifier: Apache-2.0
// Loads Laravel from $LARAVEL_SOURCE ahead of Debian's packages, which supply its dependencies.

spl_autoload_register(function (string $class) {
    foreach (['Support', 'Collections', 'Conditionable', 'Macroable', 'Reflection'] as $component) {
        $file = getenv('LARAVEL_SOURCE') . '/' . str_replace('/Support/', "/$component/", strtr($class, '\\', '/')) . '.php';
        if (is_file($file)) {
            require $file;
            return;
        }
    }
});
foreach (['Collections/functions', 'Collections/helpers', 'Support/functions', 'Support/helpers'] as $file) {
    require getenv('LARAVEL_SOURCE') . "/Illuminate/$file.php";
}
