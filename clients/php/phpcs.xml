<?xml version="1.0"?>
<ruleset name="fanfare">
    <file>src</file>
    <file>test</file>
    <rule ref="PSR12">
        <!-- The library is one file, so that it can be copied into a project without Composer. -->
        <exclude name="PSR1.Classes.ClassDeclaration.MultipleClasses"/>
    </rule>
    <rule ref="PSR1.Files.SideEffects">
        <exclude-pattern>test/driver.php</exclude-pattern>
    </rule>
    <rule ref="Generic.PHP.RequireStrictTypes"/>
</ruleset>
